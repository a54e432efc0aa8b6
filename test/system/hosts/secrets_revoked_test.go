//go:build full

package hosts

import (
	"net/http"
	"strings"
	"sync"
	"testing"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// personLeaves follows the runbook of that name while the first item of the person's batch runs.
func personLeaves(t *testing.T, v vault) {
	leaver := v
	leaver.stage = v.admin.withNewKey(t, "--team red")
	client := leaver.Client(t)
	own, err := client.OpenSandbox(t.Context(), api.TaskRequest{
		Image: v.image, Idle: true, Isolation: isolation, AllowHosts: []string{apiHost}, Secrets: []string{"TOKEN", "PASSWORD"}})
	must(t, err)
	sandbox := closedAtTheEnd(t, v.Client(t).Sandbox(own.ID()))
	const whoami = "curl -sS https://" + apiHost + "/whoami"
	sandbox.prints(t, withToken, "echo kept >/tmp/work; "+whoami)

	arrived, replaced := make(chan struct{}), make(chan struct{})
	noteArrival := sync.OnceFunc(func() { close(arrived) })
	v.in.Mux.HandleFunc("/leave", func(_ http.ResponseWriter, r *http.Request) {
		noteArrival()
		select {
		case <-replaced:
		case <-r.Context().Done():
		}
	})
	item := api.TaskRequest{Image: harness.Busybox, Isolation: isolation, AllowHosts: []string{"site.test"},
		Secrets: []string{"PASSWORD"}, Command: harness.Sh(printNumber + "; wget -qO- http://site.test/leave")}
	batch, err := client.SubmitBatch(t.Context(), api.BatchRequest{Task: item, Parallel: 1}, make([]api.BatchItem, 3), "")
	must(t, err)
	<-arrived
	said := v.admin.says(t, 0, "", "keys revoke", leaver.Key)
	v.set(t, 2, "PASSWORD", "TOKEN")
	close(replaced)

	printed := ""
	for result, err := range v.Client(t).FollowBatch(t.Context(), batch.ID, api.ResultOptions{}) {
		must(t, err)
		if result.Outcome == api.OutcomeExited {
			printed += string(harness.Content(t, result.Stdout))
		}
	}
	if printed != "1\n" {
		t.Fatalf("the items have printed %q, want only the old secret, once", printed)
	}
	for _, part := range []string{"`ecsctl batch retry ID`:\n    " + batch.ID, "`ecsctl fork ID`:\n    " + own.ID()} {
		if !strings.Contains(said, part) {
			t.Errorf("%q is missing in:\n%s", part, said)
		}
	}
	sandbox.awaits(t, "was revoked", whoami)
	sandbox.prints(t, "^1\n$", printNumber)

	if got := v.says(t, 0, "", "batch retry", batch.ID); !strings.HasSuffix(got, "2\n2\n") {
		t.Errorf("the retry has printed %q, want the new secret twice", got)
	}
	v.says(t, 0, "", "pause", own.ID())
	v.says(t, 1, "was revoked.*ecsctl fork "+own.ID(), "resume", own.ID())
	fork := closedAtTheEnd(t, v.Client(t).Sandbox(strings.TrimSpace(v.says(t, 0, "", "fork", own.ID()))))
	fork.prints(t, "^kept\n2\ntoken 2 ", "cat /tmp/work; "+printNumber+"; "+whoami)
}
