package tasks_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"ecs/control/api/route"
	"ecs/control/api/tasks"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestListsFilterByFailureImageAndNode(t *testing.T) {
	w := apitest.NewWorld(t)
	w.OneOfEach()
	for query, want := range map[string]string{
		"failed=true": "t3 t2", "failed=false": "t6 t5 t4 t1", "failed=true&state=running": "", "failed=true&label=job=a": "t2", "label=job": "t3 t2", "label=job=": "t3",
		"image=python": "t2 t1", "image=python:latest": "t2", "image=docker.io/python:3": "t1", "image=localhost:5000/python": "t3", "image=localhost": "",
		"node=a1": "t5 t3 t2 t1", "node=agent-1&state=running": "t5", "node=other": "", "batch=other": "",
	} {
		if got := apitest.IDsOf(apitest.DecodeAs[api.TaskList](t, w.Do(http.MethodGet, "/v2/tasks?"+query, "")).Tasks); got != want {
			t.Errorf("%s: got %q, want %q", query, got, want)
		}
	}
	w.Problem(w.Do(http.MethodGet, "/v2/tasks?failed=yes", ""), http.StatusBadRequest, api.CodeBadRequest)
	for i := range 2 * tasks.MaxScanned {
		id := task.ID(fmt.Sprint("later", i))
		w.Apply(state.Submit{Task: &task.Task{ID: id, Owner: apitest.Alice, State: task.Pending, Spec: task.Spec{Image: "busybox:1"}}})
		if i%2 == 0 {
			w.Apply(state.Stop{Task: id, Outcome: task.Cancelled})
		}
	}
	if got := apitest.DecodeAs[api.TaskList](t, w.Do(http.MethodGet, "/v2/tasks?failed=true", "")); apitest.IDsOf(got.Tasks) != "t3 t2" || got.Next != "" {
		t.Errorf("behind many other tasks, the first page has %q", apitest.IDsOf(got.Tasks))
	}
}

func TestListsFilterByTime(t *testing.T) {
	w := apitest.NewWorld(t)
	night := time.Now().Add(-8 * time.Hour).Truncate(time.Hour).UTC()
	minute := func(n int) time.Time { return night.Add(time.Duration(n) * time.Minute) }
	add := func(id task.ID, owner string, from, to int) {
		spec := task.Spec{Image: "busybox:1"}.WithDefaults(task.V2, false)
		w.ApplyAt(minute(from), state.Submit{Task: &task.Task{ID: id, Owner: owner, State: task.Pending, Spec: spec}})
		if to > 0 {
			w.ApplyAt(minute(to), state.Stop{Task: id, Outcome: task.Cancelled})
		}
	}
	add("early", apitest.Alice, 0, 9)
	add("long", apitest.Alice, 1, 30)
	add("unfinished", apitest.Alice, 2, 0)
	add("edge", apitest.Alice, 3, 10)
	add("foreign", apitest.Bob, 11, 12)
	add("late", apitest.Alice, 20, 21)
	for i := range tasks.MaxScanned + 1 { // they must not push the night off the first page
		add(task.ID(fmt.Sprint("morning", i)), apitest.Alice, 300, 301)
	}
	since, until := "since="+minute(10).Format(time.RFC3339), "until="+minute(20).Format(time.RFC3339)
	for query, want := range map[string]string{until: "edge unfinished long early", since + "&" + until: "edge unfinished long"} {
		got := apitest.DecodeAs[api.TaskList](t, w.Do(http.MethodGet, "/v2/tasks?"+query, ""))
		if apitest.IDsOf(got.Tasks) != want || got.Next != "" {
			t.Errorf("%s: got %q, want %q", query, apitest.IDsOf(got.Tasks), want)
		}
	}
	for _, query := range []string{"since=yesterday", "until=03:00", until + "&since=" + minute(21).Format(time.RFC3339)} {
		w.Problem(w.Do(http.MethodGet, "/v2/tasks?"+query, ""), http.StatusBadRequest, api.CodeBadRequest)
	}
}

func TestListShowsOwnTasksNewestFirst(t *testing.T) {
	w := apitest.NewWorld(t)
	for i := range 25 {
		w.Submitted(fmt.Sprintf(`{"image":"busybox:1","labels":{"n":"%d","even":"%v"}}`, i, i%2 == 0))
	}
	w.Finish(w.Start("t25"), apitest.Exited(0))
	ids := func(path string) (got []string) {
		for pages := 0; ; pages++ {
			page := apitest.DecodeAs[api.TaskList](t, w.Do(http.MethodGet, path, ""))
			for _, tk := range page.Tasks {
				if tk.Stdout != nil && tk.Stdout.Data != "" {
					t.Error("a list contains output")
				}
				got = append(got, tk.ID)
			}
			if page.Next == "" || pages > 30 {
				return got
			}
			path, _, _ = strings.Cut(path, "&cursor=")
			path += "&cursor=" + page.Next
		}
	}
	if got := ids("/v2/tasks?limit=10"); len(got) != 25 || got[0] != "t25" || got[24] != "t1" {
		t.Errorf("got %v, want t25 to t1 over three pages", got)
	}
	if got := ids("/v2/tasks?limit=10&state=pending"); len(got) != 24 || got[0] != "t24" || got[23] != "t1" {
		t.Errorf("got %v, want t24 to t1 over three pages", got)
	}
	for path, want := range map[string]int{"?state=pending": 24, "?state=finished": 1, "?state=pending,finished": 25, "?state=pending&state=finished": 25,
		"?label=even=true": 13, "?label=even=true&label=n=4": 1, "?label=even": 25, "?label=none": 0, "?label=n=": 0, "?limit=3&state=finished": 1} {
		if got := ids("/v2/tasks" + path); len(got) != want {
			t.Errorf("%s: got %v, want %d", path, got, want)
		}
	}
	for _, bad := range []string{"?state=done", "?limit=0", "?limit=1001", "?limit=x", "?cursor=!", "?label==x", "?page=2"} {
		w.Problem(w.Do(http.MethodGet, "/v2/tasks"+bad, ""), http.StatusBadRequest, api.CodeBadRequest)
	}
}

// If there are many unfinished tasks, the list is not built from all of them.
func TestListOfALongQueueIsWhole(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.Hello)
	first := w.Snapshot().Task(id)
	second := submitLike(w, first)
	for range tasks.MaxScanned - 1 {
		submitLike(w, first)
	}
	w.Start(id)
	if page := apitest.DecodeAs[api.TaskList](t, w.Do(http.MethodGet, "/v2/tasks?state=running", "")); len(page.Tasks) != 1 || page.Next != "" {
		t.Errorf("got %d running tasks on the first page and %q as the next, want the only one and no further page", len(page.Tasks), page.Next)
	}
	seen, last := make(map[string]bool), ""
	for path := "/v2/tasks?limit=1000&state=pending"; ; {
		page := apitest.DecodeAs[api.TaskList](t, w.Do(http.MethodGet, path, ""))
		for _, tk := range page.Tasks {
			seen[tk.ID], last = true, tk.ID
		}
		if page.Next == "" {
			break
		}
		path = "/v2/tasks?limit=1000&state=pending&cursor=" + page.Next
	}
	if len(seen) != tasks.MaxScanned || last != string(second) {
		t.Errorf("got %d tasks, the last is %s, want %d and %s", len(seen), last, tasks.MaxScanned, second)
	}
}

func TestListPagesAreBoundedInBytes(t *testing.T) {
	w := apitest.NewWorld(t)
	for range 20 {
		w.Submitted(`{"image":"busybox:1","env":["A=` + strings.Repeat("x", 120_000) + `","B=` + strings.Repeat("x", 120_000) + `"]}`)
	}
	total := 0
	for path := "/v2/tasks?limit=1000"; ; {
		a := w.Do(http.MethodGet, path, "")
		if len(a.Body) > route.MaxPageBytes+1<<20 {
			t.Errorf("got a page of %d bytes, want at most about %d", len(a.Body), route.MaxPageBytes)
		}
		page := apitest.DecodeAs[api.TaskList](t, a)
		if total += len(page.Tasks); page.Next == "" {
			break
		}
		path = "/v2/tasks?limit=1000&cursor=" + page.Next
	}
	if total != 20 {
		t.Errorf("got %d tasks over all pages, want 20", total)
	}
}
