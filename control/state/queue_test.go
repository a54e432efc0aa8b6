package state_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
)

// The model test's queues are short and have no priorities. Here they are long and are mostly
// served from the front, so that stale entries collect there.
func TestLongQueuesKeepTheirOrder(t *testing.T) {
	for seed := range uint64(2) {
		m := &model{T: t, w: newWorld(t), rng: rand.New(rand.NewPCG(seed, 2))}
		node := aNode("n1")
		node.Capacity = task.Capacity{MilliCPU: 1e9, Memory: 1 << 50}
		m.w.must(state.Register{Node: node})
		mostStale := 0
		for step := range 600 {
			before := m.w.sn()
			m.changeQueue(step)
			mostStale = max(mostStale, m.w.sn().StaleEntries())
			m.checkQueues(m.w.sn())
			m.checkQueues(before)
			if t.Failed() {
				t.Fatalf("seed %d, step %d", seed, step)
			}
		}
		if mostStale < state.MaxStale || mostStale >= len(queueOwners)*state.MaxStale {
			t.Errorf("seed %d: at most %d entries were stale, want %d or more, but fewer than that for each owner", seed, mostStale, state.MaxStale)
		}
		for _, owner := range queueOwners {
			for first := m.w.sn().First(owner); first != nil; first = m.w.sn().First(owner) {
				m.w.place(first.ID, "n1")
			}
		}
		if n := m.w.sn().StaleEntries(); n != 0 {
			t.Errorf("seed %d: empty queues have %d entries", seed, n)
		}
	}
}

var queueOwners = []string{"ann", "bob"}

// changeQueue makes one random change: it submits, places or cancels a task, or loses an attempt.
func (m *model) changeQueue(step int) {
	sn, owner := m.w.sn(), queueOwners[m.rng.IntN(len(queueOwners))]
	waiting, live := slices.Collect(sn.Pending()), slices.Collect(sn.On("n1"))
	switch n := m.rng.IntN(100); {
	case step < 80 || n < 48 || sn.First(owner) == nil:
		m.w.submit(task.ID(fmt.Sprint("t", step)), owned(owner), func(t *task.Task) {
			t.Spec.Resources.MilliCPU *= 1 + m.rng.Int64N(4)
			if m.rng.IntN(20) == 0 {
				t.Spec.Priority = m.rng.IntN(3) - 1
			}
		})
	case n < 93:
		m.w.place(sn.First(owner).ID, "n1")
	case n < 98 || len(live) == 0:
		m.w.must(state.Stop{Task: waiting[m.rng.IntN(len(waiting))].ID, Outcome: task.Cancelled})
	default: // the task waits again, and its stale entry may still be in the queue
		last := live[len(live)-1]
		m.w.must(state.LoseAttempt{AttemptID: last.Live().AttemptID(last.ID)})
	}
}

// checkQueues checks the order of each owner's waiting tasks.
func (m *model) checkQueues(sn *state.Snapshot) {
	waiting := make(map[string][]*task.Task)
	for t := range sn.Pending() {
		waiting[t.Owner] = append(waiting[t.Owner], t)
	}
	for _, owner := range queueOwners {
		m.queue(sn, owner, waiting[owner])
	}
}
