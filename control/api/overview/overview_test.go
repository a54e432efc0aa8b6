package overview_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestOverviewHasWhatTheKeyMaySee(t *testing.T) {
	w := apitest.NewWorld(t, func(c *apitest.Config) { c.Now = func() time.Time { return time.Now().Add(time.Minute) } })
	w.OneOfEach()
	ask := func(key, query string) apitest.Answer {
		return w.Do(http.MethodGet, "/v2/overview"+query, "", "Authorization", apitest.Basic(key, key[:1]+"-secret"))
	}
	check := func(key, query, want string) api.Overview {
		t.Helper()
		o := apitest.DecodeAs[api.Overview](t, ask(key, query))
		got := fmt.Sprintf("%d %d %d, %d waiting, %s CPU for [%s], failed [%s]", o.Hour.Succeeded, o.Hour.Failed, o.Hour.Cancelled, o.Waiting, o.Reserved.CPU, apitest.IDsOf(o.RunningTasks), apitest.IDsOf(o.FailedTasks))
		if got != want || len(o.Minutes) != 60 || (o.Cluster != nil) != (key == apitest.Olga) || (o.Stuck != nil) != (o.Waiting > 0) {
			t.Errorf("%s%s: got %s, %+v and %+v, want %s", key, query, got, o.Cluster, o.Stuck, want)
		}
		return o
	}
	const all = "1 2 1, 1 waiting, 2 CPU for [t5], failed [t3 t2]"
	check(apitest.Alice, "", all)
	check(apitest.Bob, "", "0 0 0, 0 waiting, 0 CPU for [], failed []")
	w.Problem(ask(apitest.Bob, "?owner=*"), http.StatusForbidden, api.CodeForbidden)

	for query, periods := range map[string]int{"": 0, "?hours=1": 60, "?hours=24": 96} {
		if o := check(apitest.Alice, query, all); len(o.Periods) != periods || (o.Total.Failed == 2) != (periods > 0) {
			t.Errorf("%s: got %d periods and %+v", query, len(o.Periods), o.Total)
		}
	}
	for _, hours := range []string{"", "0", "25", "1h"} {
		w.Problem(ask(apitest.Alice, "?hours="+hours), http.StatusBadRequest, api.CodeBadRequest)
	}

	// The overview needs no leader, and a node that starts from a snapshot has the same history.
	w.Behind, w.ClusterInfo.Leader = true, ""
	var snapshot bytes.Buffer
	if err := errors.Join(w.Snapshot().Write(&snapshot), w.Store.Restore(&snapshot)); err != nil {
		t.Fatal(err)
	}
	w.History.Restored(w.Snapshot())
	for i := range 10 {
		w.Apply(state.Register{Node: task.Node{ID: task.NodeID(fmt.Sprint("n", i)), Name: fmt.Sprint("n", i), Zone: "a", Capacity: task.Capacity{MilliCPU: 1000, Memory: 1 << 30}}})
	}
	w.Apply(state.LoseNode{Node: "n8", Epoch: w.Snapshot().Node("n8").Epoch})
	w.Apply(state.SetNode{Node: "n5", Drain: new(true)})
	o := check(apitest.Olga, "?owner=*", all)
	z := o.Cluster.Zones[0]
	if o.HasLeader || z.Agents != 11 || z.Accepting != 9 || z.Sick != 1 || z.Capacity.CPU != 73_000 ||
		!slices.EqualFunc(z.Nodes, []string{"n8", "n5", "a1", "n0"}, func(n api.Node, id string) bool { return n.ID == id }) {
		t.Errorf("got a leader: %t, and the zone %+v", o.HasLeader, z)
	}
}
