package place_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"ecs/control/place"
	"ecs/control/place/failedstart"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/version"
	"ecs/test/harness/scale"
)

// fleet is a cluster with simulated agents. The state machine, the Planner and the failedstart.Memory are real.
type fleet struct {
	*world
	now     time.Time
	planner *place.Planner
	memory  *failedstart.Memory
	reports map[time.Time][]state.Command
	// fails decides whether a node fails to start a task. It returns the outcome of the failure and the time until the
	// failure is reported. An empty outcome means that the task starts.
	fails func(task.NodeID, *task.Task) (task.Outcome, time.Duration)
	blame task.Blame // blame is reported as the cause of every failed start. The default is task.BlameNode.
	runs  time.Duration
	ids   []task.ID
	// aside holds every node that was ever set aside, which means that placement avoided it after a failed start.
	aside map[task.NodeID]bool
}

const tick = 100 * time.Millisecond

func nodeID(i int) task.NodeID { return task.NodeID(fmt.Sprintf("n%04d", i)) }

// newFleet returns a fleet with the given number of nodes. Each node has room for two tasks.
func newFleet(t testing.TB, nodes int) *fleet {
	f := &fleet{world: newWorld(t), now: time.Unix(2e9, 0), memory: place.NewFailures(),
		reports: map[time.Time][]state.Command{}, runs: 3 * time.Second, aside: map[task.NodeID]bool{}}
	f.commit(state.UseLogVersion{LogVersion: version.Log})
	for i := range nodes {
		f.node(nodeID(i), fmt.Sprint(i%3))
	}
	f.planner = place.NewPlanner(f.store.Snapshot(), place.Hints{Failures: f.memory})
	return f
}

func (f *fleet) commit(commands ...state.Command) { f.allAt(f.now, commands...) }

func (f *fleet) add(owner, image string, n int) task.ID {
	for range n {
		t := aTask(task.ID(fmt.Sprint("t", len(f.ids))), func(s *task.Spec) { s.Image, s.Resources.MilliCPU, s.Delivery = image, 2000, task.AtMostOnce })
		t.Owner, f.ids = owner, append(f.ids, t.ID)
		f.commit(state.Submit{Task: t})
	}
	return f.ids[len(f.ids)-1]
}

func (f *fleet) later(d time.Duration, report state.Command) {
	at := f.now.Add(d.Truncate(tick) + tick)
	f.reports[at] = append(f.reports[at], report)
}

func (f *fleet) run(d time.Duration) {
	for end := f.now.Add(d); f.now.Before(end); f.now = f.now.Add(tick) {
		for _, report := range f.reports[f.now] {
			f.commit(f.memory.Complete(f.store.Snapshot(), report, false, f.now))
		}
		f.planner.SetTime(f.now)
		f.planner.Update(f.store.Snapshot())
		for _, d := range f.planner.Place(0) {
			f.commit(state.Place{Decisions: []state.Decision{d}})
			id := task.AttemptID{Task: d.Task, Attempt: d.Attempt, Epoch: d.Epoch}
			if outcome, after := f.fails(d.Node, f.task(d.Task)); outcome != "" {
				result := task.Result{Outcome: outcome, Reason: "it fails", Blame: cmp.Or(f.blame, task.BlameNode)}
				f.later(after, state.Finish{AttemptID: id, Result: result})
			} else {
				f.later(500*time.Millisecond, state.Progress{AttemptID: id, StartedAt: f.now})
				f.later(f.runs, state.Finish{AttemptID: id, StartedAt: f.now, Result: task.Result{Outcome: task.Exited, HasExit: true}})
			}
		}
		ends, _ := place.ReviewOutages(f.planner, 500)
		for _, cmd := range ends {
			f.commit(cmd)
		}
		for n := range f.store.Snapshot().Nodes() {
			if len(n.SetAside) > 0 {
				f.aside[n.ID] = true
			}
		}
	}
}

func (f *fleet) task(id task.ID) *task.Task { return f.store.Snapshot().Task(id) }

func (f *fleet) want(id task.ID, want task.Outcome) {
	f.t.Helper()
	if got := f.task(id); cmp.Or(got.Result, &task.Result{}).Outcome != want {
		for _, a := range got.Attempts {
			f.t.Log(a.Node, a.Outcome, a.PlacedAt, a.EndedAt)
		}
		f.t.Fatalf("task %s is %s, want the outcome %q", id, got.State, want)
	}
}

var startFailures = []task.Outcome{task.ImageUnavailable, task.StartFailed, task.Interrupted, task.ImageNotFound, task.PullTimedOut, task.ImageDenied, task.ImageInvalid}

func TestAThousandNodesOfWhichFiftyAreBrokenBesideATeamWithBadTasks(t *testing.T) {
	for seed := range uint64(scale.Of(1, 30)) {
		rng, f := rand.New(rand.NewPCG(seed, 0)), newFleet(t, 1000)
		order, faults := rng.Perm(1000), map[task.NodeID]int{}
		if seed%2 == 0 {
			// Break the 50 nodes with the lowest ids. That is the hardest case, because the Planner picks the lowest id
			// when nodes are otherwise equal.
			slices.Sort(order)
		}
		for _, i := range order[:50] {
			faults[nodeID(i)] = rng.IntN(1000)
		}
		f.runs = time.Duration(1+rng.IntN(12)) * time.Second
		f.fails = func(n task.NodeID, t *task.Task) (task.Outcome, time.Duration) {
			if kind, broken := faults[n]; broken {
				return startFailures[kind%len(startFailures)], []time.Duration{0, 0, time.Second, 20 * time.Second}[kind%4]
			}
			if t.Owner == "bad" {
				return startFailures[t.Seq>>20%uint64(len(startFailures))], 0
			}
			return "", 0
		}
		// The cluster is nearly empty in the first rounds. Later rounds submit more tasks than it has room for.
		for _, n := range []int{1, 10, 100, 1500, 500, 100} {
			f.add("bad", "r.test/app", 100)
			f.add("ann", "r.test/app", n)
			f.add("bob", fmt.Sprint("r.test/other:", n), n)
			f.run(2 * time.Second)
		}
		f.run(150 * time.Second)
		for _, id := range f.ids {
			if got := f.task(id); got.Owner != "bad" {
				f.want(id, task.Exited)
			} else if !got.Failed() {
				t.Fatalf("seed %d: a bad task has not ended: %+v", seed, got.Attempts)
			}
		}
		for n := range f.aside {
			if _, broken := faults[n]; !broken {
				t.Errorf("seed %d: the healthy node %s was set aside", seed, n)
			}
		}
		// Not all 50 broken nodes are detected. Some get only tasks of the owner "bad". Those tasks fail on every node,
		// so their failure does not show that a node is broken.
		if len(f.aside) < 30 {
			t.Errorf("seed %d: only %d nodes were set aside", seed, len(f.aside))
		}
	}
}

func TestWhatWaitsForTheOtherNodeWhenThatIsFull(t *testing.T) {
	for name, tt := range map[string]struct {
		owner       string // owner owns the tasks that fill the healthy node.
		fails, want task.Outcome
	}{
		"a likely mistake":                    {"bob", task.StartFailed, task.StartFailed},
		"the same, while its like runs there": {"ann", task.StartFailed, ""},
		"a failure that is no likely mistake": {"bob", task.ImageUnavailable, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, 1)
			f.runs, f.fails = time.Minute, func(n task.NodeID, t *task.Task) (task.Outcome, time.Duration) {
				if n == "new" && t.Spec.Image == "app" {
					return tt.fails, 0
				}
				return "", 0
			}
			f.add(tt.owner, "app", 2)
			f.run(time.Second)
			f.node("new", "0")
			id := f.add("ann", "app", 1)
			f.run(time.Second)
			other := f.add("ann", "other", 1)
			if f.run(time.Second); f.task(other).State != task.Running {
				t.Error("the waiting task holds up the next one")
			}
			f.run(2 * time.Second)
			f.want(id, tt.want)
			f.run(3 * time.Minute)
			f.want(id, cmp.Or(tt.want, task.Exited))
		})
	}
}

func TestTheEndOfASharedFaultSetsNoNodeAside(t *testing.T) {
	for _, nodes := range []int{3, 200} {
		f := newFleet(t, nodes)
		over := f.now.Add(10 * time.Second)
		f.fails = func(task.NodeID, *task.Task) (task.Outcome, time.Duration) {
			if f.now.Before(over) {
				return task.ImageUnavailable, time.Second
			}
			return "", 0
		}
		for range 20 {
			f.add("ann", "app", 1)
			f.run(time.Second)
		}
		if f.want("t9", task.Exited); len(f.aside) > 0 {
			t.Errorf("of %d nodes, %v were set aside", nodes, f.aside)
		}
	}
}

func TestAShortDiskSetsNoNodeAsideForThoseWhoSufferFromIt(t *testing.T) {
	for blame, want := range map[task.Blame]bool{task.BlameNode: true, task.BlameDisk: false} {
		f := newFleet(t, 2)
		f.blame = blame
		f.fails = func(n task.NodeID, _ *task.Task) (task.Outcome, time.Duration) {
			if n == nodeID(0) {
				return task.Interrupted, 0
			}
			return "", 0
		}
		id := f.add("ann", "app", 1)
		f.run(5 * time.Second)
		f.want(id, task.Exited)
		if got := f.aside[nodeID(0)]; got != want {
			t.Errorf("with the blame %q, the node was set aside: %t", blame, got)
		}
	}
}

func TestACallerWhoMakesANodeFailTakesItOnlyFromItself(t *testing.T) {
	f := newFleet(t, 2)
	f.fails = func(n task.NodeID, t *task.Task) (task.Outcome, time.Duration) {
		if n == nodeID(0) && t.Owner == "bad" {
			return task.Interrupted, 0
		}
		return "", 0
	}
	f.runs = time.Second
	for i := range 3 {
		f.add("bad", fmt.Sprint("app:", i), 1)
		f.run(2 * time.Second)
	}
	own, other := f.add("bad", "new", 1), f.add("ann", "app:1", 1)
	if f.run(time.Second); f.task(own).Attempts[0].Node != nodeID(1) || f.task(other).Attempts[0].Node != nodeID(0) {
		t.Errorf("got %+v and %+v, want the node set aside for all images of one owner only", f.task(own).Attempts, f.task(other).Attempts)
	}
}

func TestATaskReturnsToANodeThatHasRecoveredWhileTheOthersAreFull(t *testing.T) {
	f := newFleet(t, 1)
	over := f.now.Add(5 * time.Second)
	f.runs, f.fails = time.Hour, func(n task.NodeID, _ *task.Task) (task.Outcome, time.Duration) {
		if n == "new" && f.now.Before(over) {
			return task.ImageUnavailable, 0
		}
		return "", 0
	}
	f.add("bob", "app", 2)
	f.run(time.Second)
	f.node("new", "0")
	id := f.add("ann", "app", 1)
	f.run(time.Second)
	if place.DemandOf(f.store.Snapshot(), f.now).Agents != 1 {
		t.Error("the room of the node that has failed keeps the cluster from growing")
	}
	if f.run(15 * time.Second); f.task(id).State != task.Running {
		t.Errorf("the task is %s", f.task(id).State)
	}
}

func TestAnInterruptionOfTheHealthyNodeDoesNotLeaveTheVerdictToTheBrokenOne(t *testing.T) {
	f := newFleet(t, 2)
	f.fails = func(n task.NodeID, t *task.Task) (task.Outcome, time.Duration) {
		switch {
		case len(t.Attempts) == 1:
			return task.Interrupted, 0
		case n != t.Attempts[0].Node:
			return task.StartFailed, 0
		}
		return "", 0
	}
	id := f.add("ann", "app", 1)
	f.run(10 * time.Second)
	f.want(id, task.Exited)
}

func TestAnImageThatIsTooLargeIsNotPulledOnSixNodes(t *testing.T) {
	f := newFleet(t, 10)
	f.fails = func(task.NodeID, *task.Task) (task.Outcome, time.Duration) { return task.PullTimedOut, 5 * time.Minute }
	id := f.add("ann", "app", 1)
	f.run(11 * time.Minute)
	f.want(id, task.PullTimedOut)
}
