//go:build full

package released

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"ecs/proto/api"
)

// The script record gives every webhook this receiver. The log has it encrypted, so it is not relocated.
const (
	webhookAddr   = "127.0.0.2:8609"
	webhookSecret = "whsec_dGhpcyBzZWNyZXQgcHJvdGVjdHMgbm90aGluZy4u"
)

// receiveWebhooks returns a map that gets the body of each call by its webhook-id. It checks the signatures.
func receiveWebhooks(t *testing.T) *sync.Map {
	t.Helper()
	hook, errSecret := standardwebhooks.NewWebhook(webhookSecret)
	listener, err := net.Listen("tcp", webhookAddr)
	if err := errors.Join(err, errSecret); err != nil {
		t.Fatal(err)
	}
	events := new(sync.Map)
	server := httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var event any
		body, err := io.ReadAll(r.Body)
		if err := errors.Join(err, hook.Verify(body, r.Header), json.Unmarshal(body, &event)); err != nil {
			t.Errorf("the webhook was called with %s: %v", body, err)
		}
		events.Store(r.Header.Get("webhook-id"), event)
	})}}
	server.Start()
	t.Cleanup(server.Close)
	return events
}

// checkWebhooks expects the events that the release could not deliver, and those of the task and the
// batches that it has accepted and this version has finished.
func (c *revived) checkWebhooks(ctx context.Context, t *testing.T, events *sync.Map) {
	t.Helper()
	want := make(map[string]any)
	for _, task := range readJSON[[]api.Task](t, c.from, "tasks.json") {
		if task.IdempotencyKey == "waiting-webhook" {
			want[task.ID] = map[string]any{"type": "task.finished"}
		}
	}
	for _, b := range answerOf[api.BatchList](t, c.from, "/v2/batches").Batches {
		if b.IdempotencyKey != movedBatch { // the script record has dropped its event
			want[b.ID] = map[string]any{"type": "batch.finished"}
		}
	}
	for _, d := range answerOf[api.WebhookList](t, c.from, "/v2/webhooks").Deliveries {
		d.Event.Timestamp = d.Event.Timestamp.Add(c.by)
		want[d.Event.Data.ID] = asJSON(t, d.Event)
	}
	for id, event := range want {
		var got any
		until(ctx, t, func() string {
			if got, _ = events.Load(id); got == nil {
				return "the webhook of " + id + " was not called"
			}
			return ""
		})
		for _, fault := range lost("the event of "+id, event, got) {
			t.Error(fault)
		}
	}
}
