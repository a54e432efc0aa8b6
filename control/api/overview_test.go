package api

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

func idsOf(tasks []api.Task) string {
	var ids []string
	for _, t := range tasks {
		ids = append(ids, t.ID)
	}
	return strings.Join(ids, " ")
}

// oneOfEach gives alice the tasks t1 to t6: succeeded, failed, out of memory, cancelled, running and waiting.
func (w *world) oneOfEach() {
	w.finish(w.start(w.submitted(`{"image":"python:3"}`)), exited(0))
	w.finish(w.start(w.submitted(`{"image":"docker.io/library/python","labels":{"job":"a"}}`)), exited(1))
	w.finish(w.start(w.submitted(`{"image":"localhost:5000/python:3","labels":{"job":""}}`)), task.Result{Outcome: task.OOMKilled})
	w.apply(state.Stop{Task: w.submitted(`{"image":"pythonic:3"}`), Outcome: task.Cancelled})
	w.start(w.submitted(`{"image":"busybox:1","resources":{"cpu":2}}`))
	w.submitted(`{"image":"busybox:1"}`)
}

func TestListsFilterByFailureImageAndNode(t *testing.T) {
	w := newWorld(t)
	w.oneOfEach()
	for query, want := range map[string]string{
		"failed=true": "t3 t2", "failed=false": "t6 t5 t4 t1", "failed=true&state=running": "", "failed=true&label=job=a": "t2", "label=job": "t3 t2", "label=job=": "t3",
		"image=python": "t2 t1", "image=python:latest": "t2", "image=docker.io/python:3": "t1", "image=localhost:5000/python": "t3", "image=localhost": "",
		"node=a1": "t5 t3 t2 t1", "node=agent-1&state=running": "t5", "node=other": "", "batch=other": "",
	} {
		if got := idsOf(decodeAs[api.TaskList](t, w.do(http.MethodGet, "/v2/tasks?"+query, "")).Tasks); got != want {
			t.Errorf("%s: got %q, want %q", query, got, want)
		}
	}
	w.problem(w.do(http.MethodGet, "/v2/tasks?failed=yes", ""), http.StatusBadRequest, api.CodeBadRequest)
	for i := range 2 * maxScanned {
		id := task.ID(fmt.Sprint("later", i))
		w.apply(state.Submit{Task: &task.Task{ID: id, Owner: alice, State: task.Pending, Spec: task.Spec{Image: "busybox:1"}}})
		if i%2 == 0 {
			w.apply(state.Stop{Task: id, Outcome: task.Cancelled})
		}
	}
	if got := decodeAs[api.TaskList](t, w.do(http.MethodGet, "/v2/tasks?failed=true", "")); idsOf(got.Tasks) != "t3 t2" || got.Next != "" {
		t.Errorf("behind many other tasks, the first page has %q", idsOf(got.Tasks))
	}
}

func TestOverviewHasWhatTheKeyMaySee(t *testing.T) {
	w := newWorld(t, func(c *Config) { c.Now = func() time.Time { return time.Now().Add(time.Minute) } })
	w.oneOfEach()
	ask := func(key, query string) answer {
		return w.do(http.MethodGet, "/v2/overview"+query, "", "Authorization", basic(key, key[:1]+"-secret"))
	}
	check := func(key, query, want string) api.Overview {
		t.Helper()
		o := decodeAs[api.Overview](t, ask(key, query))
		got := fmt.Sprintf("%d %d %d, %d waiting, %s CPU for [%s], failed [%s]", o.Hour.Succeeded, o.Hour.Failed, o.Hour.Cancelled, o.Waiting, o.Reserved.CPU, idsOf(o.RunningTasks), idsOf(o.FailedTasks))
		if got != want || len(o.Minutes) != 60 || (o.Cluster != nil) != (key == olga) || (o.Stuck != nil) != (o.Waiting > 0) {
			t.Errorf("%s%s: got %s, %+v and %+v, want %s", key, query, got, o.Cluster, o.Stuck, want)
		}
		return o
	}
	const all = "1 2 1, 1 waiting, 2 CPU for [t5], failed [t3 t2]"
	check(alice, "", all)
	check(bob, "", "0 0 0, 0 waiting, 0 CPU for [], failed []")
	w.problem(ask(bob, "?owner=*"), http.StatusForbidden, api.CodeForbidden)

	// The overview needs no leader, and a node that starts from a snapshot has the same history.
	w.behind, w.info.Leader = true, ""
	var snapshot bytes.Buffer
	if err := errors.Join(w.Snapshot().Write(&snapshot), w.store.Restore(&snapshot)); err != nil {
		t.Fatal(err)
	}
	w.history.Restored(w.Snapshot())
	for i := range 10 {
		w.apply(state.Register{Node: task.Node{ID: task.NodeID(fmt.Sprint("n", i)), Name: fmt.Sprint("n", i), Zone: "a", Capacity: task.Capacity{MilliCPU: 1000, Memory: 1 << 30}}})
	}
	w.apply(state.LoseNode{Node: "n8", Epoch: w.Snapshot().Node("n8").Epoch})
	w.apply(state.SetNode{Node: "n5", Drain: new(true)})
	o := check(olga, "?owner=*", all)
	z := o.Cluster.Zones[0]
	if o.HasLeader || z.Agents != 11 || z.Accepting != 9 || z.Sick != 1 || z.Capacity.CPU != 73_000 ||
		!slices.EqualFunc(z.Nodes, []string{"n8", "n5", "a1", "n0"}, func(n api.Node, id string) bool { return n.ID == id }) {
		t.Errorf("got a leader: %t, and the zone %+v", o.HasLeader, z)
	}
}

func TestItemsOfABatchHideNoStuckTask(t *testing.T) {
	w := newWorld(t)
	b := &state.Batch{Items: 2, Parallel: 2, PieceCount: 1, PieceBytes: 1,
		Template: &task.Task{ID: task.ID(strings.Repeat("b", state.BatchIDLength)), Owner: alice, State: task.Pending, Spec: task.Spec{Image: "busybox:1"}}}
	w.apply(state.StoreBatch{ID: b.ID(), Begin: b, Pieces: []state.Piece{{Sealed: []byte{0}}}})
	w.apply(state.StartItems{Batch: b.ID(), Items: make([]state.StartedItem, 2)})
	for _, want := range []task.ID{b.ItemID(0), w.submitted(`{"image":"busybox:1"}`)} {
		if got := firstStuck(w.Snapshot(), alice, time.Now().Add(time.Minute)); got == nil || got.ID != want {
			t.Fatalf("got %+v, want %s", got, want)
		}
		w.start(want)
	}
}
