package state_test

import (
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
)

// aRetry returns the command that stores batch n as a retry of another one.
func aRetry(n, of int, after task.ID) state.StoreBatch {
	c := aBatch(n, 1)
	c.Begin.RetryOf, c.After = batchID(of), after
	return c
}

func cancelBatch(w *world, n int) {
	w.must(state.StopBatch{Batch: batchID(n), Outcome: task.Cancelled})
}

// addRetriesAndPins adds a pinned batch with a time zone, and retries of which two are refused.
func addRetriesAndPins(w *world) {
	first := aBatch(90, 1)
	first.Begin.TimeZone = "Asia/Tokyo"
	w.must(first)
	for _, digest := range []string{"sha256:first", "sha256:second"} {
		w.must(state.PinImage{Batch: first.ID, Pin: task.ImagePin{Digest: digest, LocalID: "sha256:id"}})
	}
	cancelBatch(w, 90)
	w.must(aRetry(91, 90, ""))
	wantCode(w.t, w.do(aRetry(92, 90, batchID(91))).Err, task.CodeNothingToRetry)
	cancelBatch(w, 91)
	wantCode(w.t, w.do(aRetry(92, 90, "")).Err, task.CodeNothingToRetry)
	w.must(aRetry(92, 90, batchID(91)))
}

func TestTheFirstPinAndOneRetryAtATimeWin(t *testing.T) {
	w := newWorld(t)
	w.must(state.UseLogVersion{LogVersion: state.LogVersionOneRetry})
	addRetriesAndPins(w)
	got := w.copy(state.Limits{}).Snapshot().Batch(batchID(90))
	if state.ImageDigestOf(got) != "sha256:first" || got.Image.LocalID != "sha256:id" || got.TimeZone != "Asia/Tokyo" {
		t.Errorf("got %+v from a snapshot", got)
	}

	// Batches 91 and 92 are retries of the same batch, even after that is deleted.
	w.must(state.ForgetBatches{Batches: []task.ID{batchID(90)}})
	wantCode(t, w.do(aRetry(93, 91, "")).Err, task.CodeNothingToRetry)
	wantCode(t, w.do(aRetry(93, 90, "")).Err, task.CodeNothingToRetry)
	cancelBatch(w, 92)
	w.must(aRetry(93, 91, batchID(92)))
}
