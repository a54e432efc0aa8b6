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
	first := aBatch(9090, 1)
	first.Begin.TimeZone = "Asia/Tokyo"
	w.must(first)
	for _, digest := range []string{"sha256:first", "sha256:second"} {
		w.must(state.PinImage{Batch: first.ID, Pin: task.ImagePin{Digest: digest, LocalID: "sha256:id"}})
	}
	cancelBatch(w, 9090)
	w.must(aRetry(9091, 9090, ""))
	wantCode(w.t, w.do(aRetry(9092, 9090, batchID(9091))).Err, task.CodeNothingToRetry)
	cancelBatch(w, 9091)
	wantCode(w.t, w.do(aRetry(9092, 9090, "")).Err, task.CodeNothingToRetry)
	w.must(aRetry(9092, 9090, batchID(9091)))
}

func TestTheFirstPinAndOneRetryAtATimeWin(t *testing.T) {
	w := newWorld(t)
	w.must(state.UseLogVersion{LogVersion: state.LogVersionOneRetry})
	addRetriesAndPins(w)
	got := w.copy(state.Limits{}).Snapshot().Batch(batchID(9090))
	if state.ImageDigestOf(got) != "sha256:first" || got.Image.LocalID != "sha256:id" || got.TimeZone != "Asia/Tokyo" {
		t.Errorf("got %+v from a snapshot", got)
	}

	// Batches 9091 and 9092 are retries of the same batch, even after that is deleted.
	w.must(state.ForgetBatches{Batches: []task.ID{batchID(9090)}})
	wantCode(t, w.do(aRetry(9093, 9091, "")).Err, task.CodeNothingToRetry)
	wantCode(t, w.do(aRetry(9093, 9090, "")).Err, task.CodeNothingToRetry)
	cancelBatch(w, 9092)
	w.must(aRetry(9093, 9091, batchID(9092)))
}
