//go:build full

package released

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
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
		if b.RetryOf == "" {
			c.repeat(ctx, t, "/v2/batches", api.BatchType, b.IdempotencyKey, []byte(requests[b.IdempotencyKey]), b.ID)
		}
		if b.Finished() {
			continue
		}
		const want = "argument.variable.secret.input.sent\n"
		page, err := c.client.BatchResults(ctx, b.ID, api.ResultOptions{After: b.Counts.Items - 1, Wait: time.Minute})
		if err != nil || len(page.Results) != 1 || page.Results[0].Stdout == nil || page.Results[0].Stdout.Data != want {
			t.Errorf("the last item of %s: got %v %v, want the output %q", b.IdempotencyKey, asJSON(t, page), err, want)
		}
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

// answerOf returns what the release answered to a GET request.
func answerOf[T any](t *testing.T, r release, path string) (v T) {
	t.Helper()
	if err := json.Unmarshal(readJSON[map[string]json.RawMessage](t, r, answersFile)[path], &v); err != nil {
		t.Fatalf("%s in %s: %v", path, answersFile, err)
	}
	return v
}
