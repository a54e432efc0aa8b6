package state_test

import (
	"testing"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
)

func requiringGVisor(key string) state.UpdateKey {
	ceilings := access.Ceilings{Isolation: string(task.IsolationGVisor)}
	return state.UpdateKey{Key: access.Key{ID: key, Ceilings: ceilings}, Fields: []string{access.FieldIsolation}}
}

// addIsolation sets the ceiling on isolation of an owner who has a waiting task and a batch with more items to come.
func addIsolation(w *world) {
	w.must(state.PutKey{Key: aKey("isolated", access.Run)})
	b := aBatch(83, 2, owned("isolated"))
	w.all(b, state.StartItems{Batch: b.ID, Items: make([]state.StartedItem, 1)})
	w.must(requiringGVisor("isolated"))
	w.must(state.StartItems{Batch: b.ID, First: 1, Items: make([]state.StartedItem, 1)})
	for i := range 2 {
		if t := w.task(w.sn().Batch(b.ID).ItemID(i)); t.Spec.Isolation != task.IsolationGVisor {
			w.t.Errorf("item %d is not in gVisor", i)
		}
	}
}

func TestDecisionsFromBeforeTheCeilingOnIsolationAreRefused(t *testing.T) {
	w := newWorld(t)
	w.must(state.PutKey{Key: aKey("ann", access.Run)})
	node := w.register("n1")
	w.live("running", "n1")
	w.submit("queued")
	w.submit("other", owned("ben"))
	before := w.sn()
	w.must(requiringGVisor("ann"))

	late := state.Place{Decisions: []state.Decision{{Task: "queued", Attempt: 1, Node: "n1", Epoch: node.Epoch}}}
	if placed := w.do(late).Placed; len(placed) > 0 {
		t.Errorf("got %v on a node without gVisor", placed)
	}
	wantCode(t, w.do(state.Submit{Task: aTask("new"), Node: "n1", Epoch: node.Epoch}).Err, task.CodeForbidden)
	for _, unchanged := range []*task.Task{w.task("running"), w.task("other"), before.Task("queued")} {
		if unchanged.Spec.Isolation != "" {
			t.Errorf("task %s has been changed", unchanged.ID)
		}
	}
	if first := w.sn().First("ann"); first == nil || first.Spec.Isolation != task.IsolationGVisor {
		t.Errorf("the queue begins with %+v, want the task in gVisor", first)
	}
	addIsolation(w)
	same(t, w.sn(), w.copy(state.Limits{}).Snapshot())
}
