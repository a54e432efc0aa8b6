package simulation_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"ecs/proto/api"
	"ecs/test/simulation"
)

var aWebhook = &api.Webhook{URL: "http://receiver/url-token", Secret: "whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIz"}

// receiver verifies its calls with the library of Standard Webhooks, and fails every second one.
type receiver struct {
	mu       sync.Mutex
	calls    int
	from     []string                    // the address of each call
	accepted map[string]api.WebhookEvent // by webhook-id
}

// receive starts a receiver for aWebhook. The caller must call stop.
func receive(c *simulation.Cluster) (rc *receiver, stop func()) {
	hook, err := standardwebhooks.NewWebhook(aWebhook.Secret)
	listener, failed := c.Net.Host("receiver").Listen(80)
	if err = errors.Join(err, failed); err != nil {
		c.T.Fatal(err)
	}
	rc = &receiver{accepted: make(map[string]api.WebhookEvent)}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return // the caller was killed
		}
		var event api.WebhookEvent
		if err := errors.Join(hook.Verify(body, r.Header), json.Unmarshal(body, &event)); err != nil {
			c.T.Errorf("a call with %s: %v", body, err)
		}
		rc.mu.Lock()
		defer rc.mu.Unlock()
		rc.from = append(rc.from, r.RemoteAddr)
		if rc.calls++; rc.calls%2 == 1 {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		rc.accepted[r.Header.Get("webhook-id")] = event
	})}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) })
	return rc, func() { _ = server.Close(); serving.Wait() }
}

func (rc *receiver) count() int {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return len(rc.accepted)
}

func (rc *receiver) callers() []string {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return rc.from
}

func (rc *receiver) event(id string) api.WebhookEvent {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return rc.accepted[id]
}

func hookedScript(words ...string) api.TaskRequest {
	r := simulation.Script(words...)
	r.Webhook = aWebhook
	return r
}

func TestEveryEndIsDeliveredThroughFailuresAndChangesOfLeader(t *testing.T) {
	var audit lockedBuffer
	simulation.Bubble(t, simulation.Options{SnapshotEntries: 50, Audit: &audit}, func(c *simulation.Cluster) {
		t, ctx := c.T, c.T.Context()
		client, err := c.Client.WholeAPI()
		if err != nil {
			t.Fatal(err)
		}
		rc, stop := receive(c)
		defer stop()
		want := make(map[string]api.WebhookData)
		items := []api.BatchItem{{Args: []string{"0"}}, {Args: []string{"0"}}, {Args: []string{"7"}}}
		var lastBatch string
		for round := range 3 {
			for i := range 20 {
				key := fmt.Sprint("task-", round, "-", i)
				id, err := c.Client.Submit(ctx, key, hookedScript("sleep", fmt.Sprint(i%5, "s"), ";", "exit", fmt.Sprint(i)))
				if err != nil {
					t.Fatal(err)
				}
				want[id] = api.WebhookData{ID: id, IdempotencyKey: key, Outcome: api.OutcomeExited, ExitCode: &i}
			}
			for i := range 3 {
				key := fmt.Sprint("batch-", round, "-", i)
				b, err := client.SubmitBatch(ctx, api.BatchRequest{Task: simulation.Script("sleep", "1s", ";", "exit"), Webhook: aWebhook}, items, key)
				if err != nil {
					t.Fatal(err)
				}
				lastBatch, want[b.ID] = b.ID, api.WebhookData{ID: b.ID, IdempotencyKey: key, Counts: &api.BatchCounts{Items: 3, Succeeded: 2, Failed: 1}}
			}
			old := c.Leader()
			c.Until(time.Minute, "deliveries wait while tasks run", func() bool { return old.Snapshot().DeliveryCount() >= 3 && old.Snapshot().Counts().Live > 0 })
			old.Crash()
			c.Until(time.Minute, "another leader", func() bool { return c.Leader() != nil })
			old.Restart()
		}
		if _, err := client.Batch(ctx, lastBatch, 5*time.Minute); err != nil {
			t.Fatal(err)
		}
		again, err := client.RetryBatch(ctx, lastBatch, "again")
		if err != nil {
			t.Fatal(err)
		}
		want[again.ID] = api.WebhookData{ID: again.ID, IdempotencyKey: "again", Counts: &api.BatchCounts{Items: 1, Failed: 1}}

		c.Until(time.Hour, "every end is delivered", func() bool { return rc.count() >= len(want) })
		for _, n := range c.Controls {
			c.Until(time.Hour, "no delivery waits", func() bool { return n.Snapshot().DeliveryCount() == 0 })
		}
		for id, data := range want {
			kind := api.WebhookTaskFinished
			if data.Counts != nil {
				kind = api.WebhookBatchFinished
			}
			if got := rc.event(id); got.Type != kind || got.Timestamp.IsZero() || !reflect.DeepEqual(got.Data, data) {
				t.Errorf("got %+v, want %s with %+v", got, kind, data)
			}
		}
		if rc.count() != len(want) {
			t.Errorf("got %d events, want %d, and none for the items of batches", rc.count(), len(want))
		}

		var visible bytes.Buffer
		c.Client.User = simulation.Operator
		for _, path := range []string{"/v2/tasks?owner=*&limit=1000", "/v2/batches?owner=*"} {
			var answer json.RawMessage
			if _, err := c.Client.Do(ctx, c.Leader(), http.MethodGet, path, "", nil, &answer); err != nil {
				t.Fatal(err)
			}
			visible.Write(answer)
		}
		if err := c.Leader().Snapshot().Write(&visible); err != nil {
			t.Fatal(err)
		}
		audit.mu.Lock()
		visible.Write(audit.buf.Bytes())
		audit.mu.Unlock()
		for _, hidden := range []string{"url-token", aWebhook.Secret[6:], "012345678901234567890123"} {
			if strings.Contains(visible.String(), hidden) {
				t.Errorf("%s is in an answer, the audit log or the state", hidden)
			}
		}
	})
}

func TestEveryNodeListsADeliveryThatOutlivesItsTask(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		t := c.T
		req := hookedScript("exit", "0")
		req.Retention = api.Duration(time.Second)
		done, err := c.Client.Run(c.Leader(), req)
		if err != nil {
			t.Fatal(err)
		}
		c.Until(time.Minute, "the task is deleted", func() bool { return c.Leader().Snapshot().Counts().Finished == 0 })
		time.Sleep(10 * time.Second)
		for _, n := range c.Controls {
			list, err := c.Client.API(n).Webhooks(t.Context(), api.WebhookListOptions{})
			if err != nil || len(list.Deliveries) != 1 {
				t.Fatalf("%s: got %+v, %v", n.Name(), list, err)
			}
			if d := list.Deliveries[0]; d.Event.Data.ID != done.ID || d.Tries < 2 || d.LastError == "" || d.NextTryAt.IsZero() || !d.ExpiresAt.Equal(done.FinishedAt.Add(24*time.Hour)) {
				t.Errorf("%s: got %+v", n.Name(), d)
			}
		}
		rc, stop := receive(c)
		defer stop()
		c.Until(10*time.Minute, "it is delivered", func() bool { return rc.event(done.ID).Data.Outcome == api.OutcomeExited })
	})
}

func TestWebhooksThatCannotWorkAreRefused(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Released: func(node string) bool { return node == "c3" }}, func(c *simulation.Cluster) {
		client := c.Client.API(c.Leader())
		refused := func(err error, code api.Code, pointer, says string) {
			c.T.Helper()
			p, ok := errors.AsType[*api.Problem](err)
			if !ok || p.Code != code || pointer != "" && (len(p.Errors) != 1 || p.Errors[0].Pointer != pointer) || !strings.Contains(err.Error(), says) {
				c.T.Errorf("got %v, want %s at %q with %q", err, code, pointer, says)
			}
		}
		submitBatch := func(r api.BatchRequest) error {
			_, err := client.SubmitBatch(c.T.Context(), r, make([]api.BatchItem, 1), "")
			return err
		}
		_, err := client.Submit(c.T.Context(), hookedScript("exit", "0"), api.SubmitOptions{})
		refused(err, api.CodeUpgrade, "", "webhook needs a log version")
		refused(submitBatch(api.BatchRequest{Task: hookedScript("exit", "0")}), api.CodeInvalidTask, "/task/webhook", "belongs beside the task")
		local := &api.Webhook{URL: "http://127.0.0.1/", Secret: aWebhook.Secret}
		refused(submitBatch(api.BatchRequest{Task: simulation.Script("exit", "0"), Webhook: local}), api.CodeInvalidTask, "/webhook/url", "not public")
	})
}

func TestEveryNodeRemovesDeliveries(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		for _, n := range c.Controls {
			if _, err := c.Client.Run(c.Leader(), hookedScript("exit", "0")); err != nil {
				c.T.Fatal(err)
			}
			removed, err := c.Client.API(n).RemoveWebhooks(c.T.Context(), "")
			if left := n.Snapshot().DeliveryCount(); err != nil || removed != 1 || left != 0 {
				c.T.Errorf("%s: got %d removed, %d left, %v", n.Name(), removed, left, err)
			}
		}
	})
}
