//go:build full

package released

import (
	"context"
	"encoding/json"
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

// answerOf returns what the release answered to a GET request.
func answerOf[T any](t *testing.T, r release, path string) (v T) {
	t.Helper()
	if err := json.Unmarshal(readJSON[map[string]json.RawMessage](t, r, answersFile)[path], &v); err != nil {
		t.Fatalf("%s in %s: %v", path, answersFile, err)
	}
	return v
}
