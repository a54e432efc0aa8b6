package state_test

import (
	"slices"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
)

func awaiting(t *task.Task) { t.Spec.AwaitFiles = true }

func noteFiles(of task.ID, name string) state.NoteStoredFiles {
	return state.NoteStoredFiles{Of: of, Files: task.StoredFiles{Name: name, Bytes: 7}}
}

func TestOnlyAssignedAttemptsWithStoredFilesAreUnsupplied(t *testing.T) {
	w := newWorld(t)
	w.register("n1")
	unsupplied := func(when, want string) {
		t.Helper()
		for _, sn := range []*state.Snapshot{w.sn(), w.copy(state.Limits{}).Snapshot()} {
			if got := taskIDs(slices.Collect(sn.Unsupplied())); got != "["+want+"]" {
				t.Errorf("%s: got %q, want %q", when, got, want)
			}
		}
	}
	smuggled := func(t *task.Task) { t.StoredFiles = &task.StoredFiles{Name: "other", Bytes: 1} }
	first := w.live("kept", "n1", awaiting, retrying(3), smuggled)
	w.must(noteFiles("kept", "first"))
	if out := w.must(noteFiles("kept", "second")); !out.Existed || w.task("kept").StoredFiles.Name != "first" {
		t.Errorf("got %+v, want the first files to stay", w.task("kept").StoredFiles)
	}
	unsupplied("the first attempt, whose agent may restart", "kept")

	changed := w.sn().WatchUnsupplied()
	w.must(state.LoseAttempt{AttemptID: w.live("plain", "n1", awaiting, retrying(3))})
	w.finish(w.place("plain", "n1"), task.Exited)
	if closed(changed) {
		t.Error("a task without stored files has woken the watchers")
	}
	wantCode(t, w.do(noteFiles("plain", "late")).Err, task.CodeStale)
	wantCode(t, w.do(noteFiles("unknown", "files")).Err, task.CodeStale)

	w.must(state.LoseAttempt{AttemptID: first})
	second := w.place("kept", "n1")
	if unsupplied("the second attempt", "kept"); !closed(changed) {
		t.Error("the watchers were not woken")
	}
	w.must(state.Progress{AttemptID: second})
	unsupplied("it runs", "")
}

func TestABatchStartsAfterItsFilesAndStaysUntilTheyAreCopied(t *testing.T) {
	w := displacingWorld(t)
	old, again := batchID(1), batchID(2)
	start := state.StartItems{Batch: old, Items: []state.StartedItem{{}}}
	w.must(aBatch(1, 2, awaiting))
	before := w.sn()
	if w.must(start); w.sn().Batch(old).Started != 0 {
		t.Fatal("an item has started without the files")
	}
	w.must(noteFiles(old, "files"))
	w.must(start)
	item := w.task(w.sn().Batch(old).ItemID(0))
	if !item.Spec.AwaitFiles || !before.Batch(old).AwaitsFiles() {
		t.Errorf("the item does not wait for files, or an earlier snapshot has changed: %+v", item.Spec)
	}
	wantCode(t, w.do(noteFiles(item.ID, "own")).Err, task.CodeStale)
	w.must(state.StopBatch{Batch: old, Outcome: task.Cancelled})

	retry := aBatch(2, 2, awaiting)
	retry.Begin.RetryOf, retry.Begin.PieceBytes = old, state.MaxOwnBatchBytes-64<<10
	wantCode(t, w.do(retry).Err, task.CodeNoRoom) // it must not displace the batch that has its files
	retry.Begin.PieceBytes = 6
	w.must(retry)
	forget := state.ForgetBatches{Batches: []task.ID{old}}
	if w.must(forget); w.sn().Batch(old) == nil {
		t.Fatal("the batch was forgotten before its files were copied")
	}
	w.must(noteFiles(again, "copy"))
	if w.must(forget); w.sn().Batch(old) != nil || w.copy(state.Limits{}).Snapshot().Batch(again).AwaitsFiles() {
		t.Error("the batch was not forgotten, or its retry has lost the files")
	}
}
