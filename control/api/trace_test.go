package api_test

import (
	"net/http"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

const traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

func TestACallersTraceReachesTheRecord(t *testing.T) {
	w := apitest.NewWorld(t)
	a := w.Do(http.MethodPost, "/v2/tasks", `{"image":"busybox:1"}`, "Traceparent", traceparent)
	got := w.Task(a)
	if rec := w.Store.Snapshot().Task(task.ID(got.ID)); rec.Trace != traceparent || got.TraceID != traceparent[3:35] || a.Header.Get(api.HeaderTrace) != "" {
		t.Errorf("got trace %q in the replicated state and id %q in the answer", rec.Trace, got.TraceID)
	}
	got = w.Task(w.Do(http.MethodPost, "/v2/tasks", `{"image":"busybox:1"}`, "Traceparent", "00-nonsense"))
	if rec := w.Store.Snapshot().Task(task.ID(got.ID)); rec.Trace != "" || got.TraceID != "" {
		t.Errorf("got trace %q from an invalid header", rec.Trace)
	}
}

// spans plays the exporter of spans.
type spans struct{ parts, ended chan string }

func (s spans) Request(http.Header, time.Time) (string, func(string, time.Time, time.Time), func(string, string, int)) {
	return traceparent, func(name string, _, _ time.Time) { s.parts <- name }, func(name, _ string, _ int) { s.ended <- name }
}

func TestSpanIsReturnedToTheCaller(t *testing.T) {
	s := spans{make(chan string, 8), make(chan string, 8)}
	w := apitest.NewWorld(t, func(c *apitest.Config) { c.Traces = s })
	a := w.Do(http.MethodPost, "/v2/tasks", `{"image":"busybox:1"}`)
	if a.Header.Get(api.HeaderTrace) != traceparent || w.Task(a).TraceID != traceparent[3:35] {
		t.Errorf("got %s %q", a.Body, a.Header)
	}
	if part, ended := <-s.parts, <-s.ended; part != "committed" || ended != "POST /v2/tasks" {
		t.Errorf("got part %q and span %q", part, ended)
	}
	w.Do(http.MethodGet, "/openapi.yaml", "")
	if len(s.ended) != 0 {
		t.Errorf("got a span for %q", <-s.ended)
	}
}
