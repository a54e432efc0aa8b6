package place_test

import (
	"fmt"
	"strings"
	"testing"

	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
)

// smallMachine has 2 cores, 23 GiB and a pid_max of 32768, less what an agent keeps back.
func smallMachine(n *task.Node) {
	n.Capacity = task.Capacity{MilliCPU: 1750, Memory: 22 << 30, Pids: 29492}
	n.Attributes = map[string]string{task.AttributeExec: "true", task.AttributeOverbook: "true"}
}

func olderAgent(n *task.Node) { delete(n.Attributes, task.AttributeOverbook) }

// sandbox has the limits of E2B's sandboxes, and these reservations.
func sandbox(cpu, memory int64) func(*task.Spec) {
	return func(s *task.Spec) {
		*s = task.Spec{Image: s.Image, Idle: true, Resources: task.Resources{MilliCPU: cpu, MilliCPULimit: 2000,
			Memory: 512 << 20, MemoryReservation: memory, Pids: 1024}}.WithDefaults(task.V2, false)
	}
}

// fillWith submits n tasks, and returns how many get a node.
func (w *world) fillWith(n int, edit func(*task.Spec)) int {
	for i := range n {
		w.submit(task.ID(fmt.Sprint("s", i)), edit)
	}
	decisions := place.Place(w.sn(), place.Hints{}, 0)
	w.place(decisions)
	return len(decisions)
}

func TestHowManySandboxesANodeHolds(t *testing.T) {
	for name, c := range map[string]struct {
		older         bool
		ceilings      access.Ceilings
		sandbox       func(*task.Spec)
		holds, demand int
		because       string
	}{
		"by default":      {sandbox: sandbox(0, 0), holds: 44, demand: 1, because: "no capacity (it needs 10m CPU and 512 MiB"},
		"overbooked":      {sandbox: sandbox(1, 4<<20), holds: 1474, demand: 1, because: "too few process ids left (it needs 20)"},
		"an older agent":  {older: true, sandbox: sandbox(1, 4<<20), holds: 28, demand: 1, because: "no capacity for its limits"},
		"under a ceiling": {ceilings: access.Ceilings{Memory: 2 << 30}, sandbox: sandbox(1, 4<<20), holds: 4, because: "the running ones have 2 GiB"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.node("a", "z", smallMachine)
			if c.older {
				w.node("a", "z", smallMachine, olderAgent)
			}
			w.all(state.PutKey{Key: access.Key{ID: "ann", Role: access.Run, Hash: "h", Ceilings: c.ceilings}})
			holds := w.fillWith(c.holds+1, c.sandbox)
			last := task.ID(fmt.Sprint("s", c.holds))
			because, _ := place.Explain(w.sn(), place.Hints{}, last)
			if demand := w.demand(); holds != c.holds || demand != c.demand || !strings.Contains(because, c.because) {
				t.Errorf("got %d sandboxes, a demand of %d and %q; want %d, %d and %q", holds, demand, because, c.holds, c.demand, c.because)
			}
			if out := w.all(state.Place{Decisions: []state.Decision{{Task: last, Attempt: 1, Node: "a", Epoch: w.sn().Node("a").Epoch}}}); len(out[0].Placed) > 0 {
				t.Error("the state accepts one more")
			}
		})
	}
}

func TestAThousandSandboxesLeaveRoomForOtherTasks(t *testing.T) {
	w := newWorld(t)
	w.node("a", "z", smallMachine)
	if got := w.fillWith(1000, sandbox(1, 4<<20)); got != 1000 {
		t.Fatalf("got %d sandboxes", got)
	}
	w.put("ordinary", "a", size(750, 8<<30))
}

func TestTheLimitOfATaskMustFitItsNode(t *testing.T) {
	w := newWorld(t)
	w.node("a", "z", smallMachine, capacity(1000, 256<<20))
	w.submit("t", sandbox(1, 4<<20))
	ok, because := place.Possible(w.sn(), w.sn().Task("t"))
	if got := chosen(w.sn(), place.Hints{}); ok || len(got) > 0 || !strings.Contains(because, "too small (it needs 1m CPU and 512 MiB") {
		t.Errorf("got %v, %q and %v", ok, because, got)
	}
}

func TestReservationsFollowTheVersionOfTheAgent(t *testing.T) {
	w := newWorld(t)
	w.node("a", "z", smallMachine, olderAgent)
	w.put("t", "a", sandbox(1, 4<<20))
	expect := func(when string, want task.Capacity) {
		if got := w.sn().Node("a").Reserved; got != want {
			t.Errorf("%s: got %+v, want %+v", when, got, want)
		}
	}
	older, newer, whole := *w.sn().Node("a"), new(task.Node), task.Capacity{MilliCPU: 1, Memory: 512 << 20, Pids: 1024}
	expect("at first", whole)
	smallMachine(newer)
	w.all(state.SetNode{Node: "a", Epoch: older.Epoch, Description: newer})
	expect("after the upgrade", task.Capacity{MilliCPU: 1, Memory: 4 << 20, Pids: 20})
	w.all(state.Register{Node: older, Running: []task.AttemptID{w.sn().Task("t").Live().AttemptID("t")}})
	expect("after the downgrade", whole)
	w.fail("t", task.NodeLost)
	expect("at the end", task.Capacity{})
}
