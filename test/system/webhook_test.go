//go:build full

package system

import (
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// TestWebhooksOfEcsctlOutliveTheLeader has a receiver that refuses every call until the leader that
// made the first calls is dead.
func TestWebhooksOfEcsctlOutliveTheLeader(t *testing.T) {
	t.Parallel()
	secret := "whsec_" + base64.StdEncoding.EncodeToString([]byte("a secret of more than 24 bytes"))
	hook, err := standardwebhooks.NewWebhook(secret)
	if err != nil {
		t.Fatal(err)
	}
	var (
		mu        sync.Mutex
		accepting bool
		got       = map[string]api.WebhookData{} // by the type of the event
	)
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return // the caller was killed
		}
		var event api.WebhookEvent
		if err := hook.Verify(body, r.Header); err != nil || json.Unmarshal(body, &event) != nil {
			t.Errorf("the receiver got %s: %v", body, err)
		}
		mu.Lock()
		defer mu.Unlock()
		got[event.Type] = event.Data
		if !accepting {
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	defer receiver.Close()
	bothCalled := func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(got) == 2
	}

	c := ownCluster(t, "--agents", "1", "--webhook-allow", "127.0.0.1")
	c.Script(t, `ecsctl run --detach --webhook "$URL" "$IMAGE" sh -c 'exit 3' >/dev/null &&
		printf '0\n1\n0\n' | ecsctl batch run --detach --webhook "$URL" --input - "$IMAGE" sh -c 'exit $0' >/dev/null`,
		"URL="+receiver.URL, "ECS_WEBHOOK_SECRET="+secret).Prints(t, "")
	harness.Within(t, time.Minute, "the first leader has called for the task and the batch", bothCalled)

	leader := c.KillLeader(t)
	harness.Within(t, 10*time.Second, "the leader is dead", func() bool { return !harness.Alive(leader.PID) })
	mu.Lock()
	accepting = true
	clear(got)
	mu.Unlock()
	harness.Within(t, time.Minute, "the next leader has called for both", bothCalled)

	mu.Lock()
	task, batch := got[api.WebhookTaskFinished], got[api.WebhookBatchFinished]
	mu.Unlock()
	if task.Outcome != "exited" || task.ExitCode == nil || *task.ExitCode != 3 {
		t.Errorf("got %+v for the task, want exit code 3", task)
	}
	if want := (api.BatchCounts{Items: 3, Succeeded: 2, Failed: 1}); batch.Counts == nil || *batch.Counts != want {
		t.Errorf("got %+v for the batch, want %+v", batch.Counts, want)
	}
	harness.Within(t, time.Minute, "no delivery waits", func() bool {
		for i, endpoint := range c.Endpoints {
			if endpoint != leader.HTTP {
				_, _, body := c.Get(i, "/v2/webhooks")
				return strings.Contains(string(body), `"waiting":0`)
			}
		}
		return false
	})
}
