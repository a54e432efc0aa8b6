//go:build full

package system

import (
	"net/http"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// Two keys of a team together run no more tasks than its ceiling allows, also while another control
// node becomes the leader.
func TestATeamKeepsItsCeilingWhenTheLeaderIsLost(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--agents", "1")
	as := func(request string) *cluster {
		status, _, body := c.Call(0, http.MethodPost, "/v2/keys", request)
		if status != http.StatusCreated {
			t.Fatalf("got %d %s", status, body)
		}
		k := harness.DecodeJSON[api.Key](t, body)
		return &cluster{c.WithKey(k.ID, k.Secret)}
	}
	const most = 2
	ann := as(`{"role":"run","team":"ci","max_running":2,"max_run":"1m","networks":["none"]}`)
	ben := as(`{"role":"run","team":"ci"}`)
	if status, _, body := ben.Call(0, http.MethodPost, "/v2/tasks", api.TaskRequest{Image: harness.Busybox, Network: "egress"}); status != http.StatusForbidden {
		t.Errorf("a network that the team may not use: got %d %s", status, body)
	}
	var ids []string
	for i := range 8 {
		from := []*cluster{ann, ben}[i%2]
		ids = append(ids, from.Start(t, i, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("sleep 2"), Resources: api.Resources{Memory: 32 << 20}}).ID)
	}
	if got := ben.Task(0, ids[6]); got.State != api.StatePending || got.Owner != "team:ci" || got.SubmittedBy != ann.Key {
		t.Errorf("got task %+v, want one of ann that waits and ben sees", got)
	}
	defer c.Restart(t, c.KillLeader(t))
	var ran []api.Attempt
	for _, id := range ids {
		got := ben.Await(t, id, 2*time.Minute)
		if harness.CodeOf(got) != "0" {
			t.Errorf("task %s: got %s (%s)", id, got.Outcome, got.Reason)
		}
		ran = append(ran, got.Attempts...)
	}
	for _, a := range ran {
		together := 0
		for _, b := range ran {
			if !b.Placed.After(a.Placed) && a.Placed.Before(b.Ended) {
				together++
			}
		}
		if together > most {
			t.Errorf("%d tasks had a node at %s, want at most %d", together, a.Placed, most)
		}
	}
}
