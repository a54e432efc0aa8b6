package state_test

import (
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
)

// addReadResults adds an owner's tasks of each kind, and notes that all were read.
func addReadResults(w *world) {
	add := func(id task.ID, awaited, asked bool) {
		w.submit(id, func(t *task.Task) {
			t.Owner, t.Spec.Retention = "reader", task.DefaultRetention
			t.Spec.Awaited, t.Spec.RetentionAsked = awaited, asked
		})
	}
	add("read", true, false)
	add("asked", true, true)
	add("detached", false, false)
	add("early", true, false)
	add("coming", false, false)
	for _, id := range []task.ID{"read", "asked", "detached"} {
		w.must(state.Stop{Task: id, Outcome: task.Cancelled})
	}
	w.must(state.NoteRead{Tasks: []task.ID{"read", "asked", "detached", "early", "unknown"}})
	w.must(state.Stop{Task: "early", Outcome: task.Cancelled})
}

func TestAFinishedResultWithoutAChosenRetentionBecomesSpareByBeingRead(t *testing.T) {
	w := newWorld(t)
	w.must(state.UseLogVersion{LogVersion: state.LogVersionPromises})
	addReadResults(w)
	want := map[state.RecordKind][2]int{state.Promised: {1, 1}, state.Awaited: {1, 0}, state.Spare: {2, 0}}
	for _, sn := range []*state.Snapshot{w.sn(), w.copy(state.Limits{}).Snapshot()} {
		for kind, counts := range want {
			if r := sn.RecordsOf("reader", kind); [2]int{r.Count, r.Coming} != counts {
				t.Errorf("kind %d: got %+v, want the counts %v", kind, r, counts)
			}
		}
	}
}

func TestOnlyUnfinishedBatchesKeepTheStateFromTakingAnother(t *testing.T) {
	w, n := newWorld(t), 0
	store := func(owner string, mib int64) error {
		n++
		c := aBatch(n, 1, owned(owner))
		c.Begin.PieceBytes = mib << 20
		return w.do(c).Err
	}
	for _, owner := range []string{"a", "b", "c", "d"} {
		wantCode(t, store(owner, 127), "")
	}
	wantCode(t, store("a", 2), task.CodeNoRoom)
	wantCode(t, store("e", 110), task.CodeNoRoom)
	wantCode(t, store("e", 100), "") // an equal share
	cancelBatch(w, 1)
	wantCode(t, store("a", 100), "")
	if w.sn().Batch(batchID(1)) == nil {
		t.Error("a finished batch was displaced")
	}
}
