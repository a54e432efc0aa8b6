package place_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
)

func attribute(name, value string) func(*task.Node) {
	return func(n *task.Node) { n.Attributes = map[string]string{name: value} }
}

func onSSD(s *task.Spec) {
	s.Placement.Constraints = []task.Constraint{{Label: "disk", Values: []string{"ssd"}}}
}

func TestRefusalNamesWhatNodesLack(t *testing.T) {
	w := newWorld(t)
	w.node("a", "z", attribute("label.disk", "ssd"))
	w.node("b", "z", attribute("label.disk", "hdd"))
	w.node("c", "z", attribute(task.AttributeTeam, "secret"))
	ok, got := place.Possible(w.sn(), aTask("t", onSSD, func(s *task.Spec) { s.Isolation = task.IsolationGVisor }))
	if want := "0 of 3 nodes can run it: 1 has no gVisor, 1 does not meet its constraints (disk==ssd), 1 is reserved for another team"; ok || got != want {
		t.Errorf("got %v, %q; want %q", ok, got, want)
	}
}

func TestATaskWithExecWaitsForANodeThatOffersIt(t *testing.T) {
	w := newWorld(t)
	w.node("a", "z")
	exec := func(s *task.Spec) { s.Exec = true }
	ok, got := place.Possible(w.sn(), aTask("t", exec))
	if want := "0 of 1 node can run it: 1 can't run commands in a task (exec and idle need an agent of the current version with ecs-helper)"; ok || got != want {
		t.Errorf("got %v, %q; want %q", ok, got, want)
	}
	w.submit("t", exec)
	w.submit("plain") // it must not wait behind the first
	p := place.NewPlanner(w.sn(), place.Hints{})
	if got := p.Place(0); len(got) != 1 || got[0].Task != "plain" || w.demand() != 0 {
		t.Fatalf("without such a node: got %v and a demand of %d agents", got, w.demand())
	}
	w.node("b", "z", attribute(task.AttributeExec, "true"))
	p.Update(w.sn())
	if got := p.Place(0); !slices.ContainsFunc(got, func(d state.Decision) bool { return d.Task == "t" && d.Node == "b" }) {
		t.Errorf("with such a node: got %v", got)
	}
}

func TestLabelsThatChangeAreNoticed(t *testing.T) {
	w := newWorld(t)
	w.node("a", "z")
	describe := func(name, value string) {
		w.all(state.SetNode{Node: "a", Epoch: w.sn().Node("a").Epoch, Description: &task.Node{Capacity: w.sn().Node("a").Capacity, Attributes: map[string]string{"label.disk": "ssd", name: value}}})
	}
	w.submit("t", onSSD)
	p := place.NewPlanner(w.sn(), place.Hints{})
	if got := p.Place(0); len(got) != 0 || w.demand() != 0 {
		t.Fatalf("without the label: got %v and a demand of %d agents", got, w.demand())
	}
	describe("label.rack", "1")
	p.Update(w.sn())
	decisions := p.Place(0)
	if len(decisions) != 1 {
		t.Fatalf("with the label: got %v", decisions)
	}
	describe(task.AttributeTeam, "others")
	if w.all(state.Place{Decisions: decisions}); w.sn().Task("t").State != task.Pending {
		t.Error("the task was assigned to a node that was reserved after the decision")
	}
}

func TestProcessIDsCountForAnOwnersShare(t *testing.T) {
	w := newWorld(t)
	w.node("a", "z", capacity(64000, 64<<30), func(n *task.Node) { n.Capacity.Pids = 3000 })
	for i, owner := range []string{"forks", "plain", "forks", "plain"} {
		w.submitAs(task.ID(fmt.Sprint("t", i)), func(t *task.Task) { t.Owner = owner },
			func(s *task.Spec) { s.Resources.Pids = map[string]int64{"forks": 1000, "plain": 10}[owner] })
	}
	if got := place.Place(w.sn(), place.Hints{}, 3); got[2].Task != "t3" {
		t.Errorf("got %v, want t3 before t2", got)
	}
}

// A planner that reads only the queues that have changed decides like one that reads all of them.
func TestSkippedSearchesMissNothing(t *testing.T) {
	for seed := range uint64(40) {
		w, h := draw(t, 2*seed+1)
		w.place(place.Place(w.sn(), h, 0))
		rng, p := rand.New(rand.NewPCG(seed, 1)), place.NewPlanner(w.sn(), h)
		for step := range 20 {
			switch all := slices.Collect(w.sn().Pending()); {
			case rng.IntN(6) == 0:
				w.all(state.UpdateKey{Key: access.Key{ID: "o0", Ceilings: drawCeilings(rng)}, Fields: []string{access.FieldRunning, access.FieldCPU}})
			case rng.IntN(2) == 0 && len(all) > 0:
				w.all(state.Stop{Task: oneOf(rng, all...).ID, Outcome: task.Cancelled})
			default:
				w.submitAs(task.ID(fmt.Sprint("s", step)), func(t *task.Task) { t.Owner = oneOf(rng, "o0", "o1", "new") }, size(oneOf[int64](rng, 250, 5000), 1<<28))
			}
			p.Update(w.sn())
			got, want := p.Place(0), place.Place(w.sn(), h, 0)
			if !slices.Equal(got, want) {
				t.Fatalf("seed %d, step %d:\ngot  %v\nwant %v", seed, step, got, want)
			}
			w.place(got)
		}
	}
}

func TestPositionsInLongQueues(t *testing.T) {
	w := newWorld(t)
	for i := range 450 {
		w.submitAs(task.ID(fmt.Sprint("t", i)), func(t *task.Task) { t.Owner = fmt.Sprint("o", i%3) })
	}
	for i := range 450 {
		if _, got := place.Explain(w.sn(), place.Hints{}, task.ID(fmt.Sprint("t", i))); got != i/3+1 {
			t.Fatalf("task %d: got the position %d, want %d", i, got, i/3+1)
		}
	}
}
