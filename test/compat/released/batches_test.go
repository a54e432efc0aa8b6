//go:build full

package released

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
)

// batchesFile has the bodies that batches were submitted with, by idempotency key.
const batchesFile = "batch-requests.json"

// checkBatches repeats the request of every batch, and follows the unfinished ones to their end. Their
// last item was not a task yet, so this version must make it from what the release has encrypted.
func (c *revived) checkBatches(ctx context.Context, t *testing.T) {
	t.Helper()
	requests := readJSON[map[string]string](t, c.from, batchesFile)
	for _, b := range answerOf[api.BatchList](t, c.from, "/v2/batches").Batches {
		if b.RetryOf == "" && !b.Scheduled {
			c.repeat(ctx, t, "/v2/batches", api.BatchType, b.IdempotencyKey, []byte(requests[b.IdempotencyKey]), b.ID)
		}
		if b.Finished() {
			continue
		}
		if b.IdempotencyKey == pausedBatch {
			c.resume(ctx, t, b)
		}
		const want = "argument.variable.secret.input.sent\n"
		page, err := c.client.BatchResults(ctx, b.ID, api.ResultOptions{After: b.Counts.Items - 1, Wait: time.Minute})
		if err != nil || len(page.Results) != 1 || page.Results[0].Stdout == nil || page.Results[0].Stdout.Data != want {
			t.Errorf("the last item of %s: got %v %v, want the output %q", b.IdempotencyKey, asJSON(t, page), err, want)
		}
	}
}

// pausedBatch is the idempotency key of the batch that was paused before any item had started.
const pausedBatch = "paused-batch"

func (r release) inPausedBatch(t *testing.T, task api.Task) bool {
	t.Helper()
	isIts := func(b api.Batch) bool { return b.IdempotencyKey == pausedBatch && strings.HasPrefix(task.ID, b.ID) }
	return r.has(batchesFile) && slices.ContainsFunc(answerOf[api.BatchList](t, r, "/v2/batches").Batches, isIts)
}

// resume checks that no item of a paused batch has run since it was recorded, and lets it run to its end.
func (c *revived) resume(ctx context.Context, t *testing.T, recorded api.Batch) {
	t.Helper()
	now, err := c.client.Batch(ctx, recorded.ID, 0)
	if err != nil || now.Counts != recorded.Counts {
		t.Errorf("got the paused batch %v, want the counts %+v: %v", asJSON(t, now), recorded.Counts, err)
	}
	_, err = c.client.UpdateBatch(ctx, recorded.ID, api.BatchUpdate{Paused: new(false)})
	must(t, "resume the batch", err)
	now, err = c.client.Batch(ctx, recorded.ID, time.Minute)
	if err != nil || now.Counts.Succeeded != recorded.Counts.Items {
		t.Errorf("got the resumed batch %v, want all of its items to succeed: %v", asJSON(t, now), err)
	}
}

// movedBatch is the idempotency key of the batch whose results are in the object store.
const movedBatch = "moved"

// checkMovedResults reads the items whose records the release has moved to the object store, and retries the failed one.
func (c *revived) checkMovedResults(ctx context.Context, t *testing.T) {
	t.Helper()
	batches := answerOf[api.BatchList](t, c.from, "/v2/batches").Batches
	id := batches[slices.IndexFunc(batches, func(b api.Batch) bool { return b.IdempotencyKey == movedBatch })].ID
	inState, read := c.from.read(t, "tasks.json"), 0
	for _, want := range answerOf[api.BatchResults](t, c.from, "/v2/batches/"+id+"/results").Results {
		if bytes.Contains(inState, []byte(want.Task)) {
			continue
		}
		output, err := c.client.Output(ctx, want.Task, api.Stdout, api.OutputOptions{})
		must(t, "read the moved result "+want.Task, err)
		checkContent(t, "stdout of "+want.Task, output, want.Stdout.SHA256)
		read++
	}
	if read == 0 {
		t.Error("the release has moved no result")
	}
	retry, err := c.client.RetryBatch(ctx, id, "")
	must(t, "retry the batch", err)
	page, err := c.client.BatchResults(ctx, retry.ID, api.ResultOptions{Wait: time.Minute})
	if err != nil || len(page.Results) != 1 || page.Results[0].Outcome != api.OutcomeExited || !slices.Equal(page.Results[0].Args, []string{"wrong"}) {
		t.Errorf("got the results %v of the retry, want that of `seq wrong`: %v", asJSON(t, page), err)
	}
}

// checkNamedBatch finds the newer of two batches by its name, and retries its failed item, which prints its own secret.
func (c *revived) checkNamedBatch(ctx context.Context, t *testing.T) {
	t.Helper()
	const first = "shop,note,outcome,exit_code,stdout\nnorth,\"with, comma\",exited,0,first\n"
	c.printsTable(t, "prices", first+"south,grün,exited,1,second\n")
	id := answerOf[api.Batch](t, c.from, "/v2/batches/prices").ID
	_, err := c.client.RetryBatchWith(ctx, id, api.BatchRetry{Env: []string{"PASS=yes"}}, "")
	must(t, "retry the named batch", err)
	c.printsTable(t, "prices", first+"south,grün,exited,0,second\n")
}

// checkSchedule starts a run, whose items need the rows, secrets and files that the release has stored.
func (c *revived) checkSchedule(ctx context.Context, t *testing.T) {
	t.Helper()
	run, err := c.client.StartSchedule(ctx, recordedSchedule, "")
	must(t, "start the schedule", err)
	c.printsTable(t, run.ID, "city,note,outcome,exit_code,stdout\n"+
		"Oslo,north,exited,0,Oslo.canary-stored.secret.first.sent\n"+
		"Rome,south,exited,0,Rome.canary-stored.secret.second.sent\n")
}

// printsTable waits for the results of a batch, and compares them as CSV.
func (c *revived) printsTable(t *testing.T, batch, want string) {
	t.Helper()
	// The status is not 0 if an item has failed.
	if out, err := c.try("batch", "results", "--csv", batch); !strings.Contains(strings.ReplaceAll(out, "\r", ""), want) {
		t.Errorf("got %q and %v for the batch %s, want the table %q", out, err, batch, want)
	}
}
