package api

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
)

func TestRefusalsForOverloadSlowCallersDown(t *testing.T) {
	w := newWorld(t, func(c *Config) { c.Queue = fullQueue(task.CodeBusy) })
	began := time.Now()
	for range 2 { // over one connection
		w.problem(w.do(http.MethodPost, "/v2/tasks", `{"image":"busybox:1"}`), http.StatusServiceUnavailable, api.CodeBusy)
	}
	if took := time.Since(began); took < pressureLasts {
		t.Errorf("the second request was answered after %s, want no sooner than %s", took, pressureLasts)
	}
}

func TestWhenAPausedConnectionIsReadAgain(t *testing.T) {
	const step = 150 * time.Millisecond
	for name, c := range map[string]struct {
		each func(*backpressure)
		want time.Duration
	}{
		"the overload ends":   {func(*backpressure) {}, pressureLasts},
		"it goes on":          {func(b *backpressure) { b.refuse(httptest.NewRecorder()) }, maxUnread},
		"others are accepted": {(*backpressure).accept, resumeEvery * step},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, answer, began := &backpressure{resume: make(chan struct{})}, httptest.NewRecorder(), time.Now()
			b.refuse(answer)
			took := make(chan time.Duration, 1)
			go func() { b.pause(answer, newRequest(), nil); took <- time.Since(began) }()
			if synctest.Wait(); !answer.Flushed {
				t.Errorf("%s: the refusal was not sent before the pause", name)
			}
			for range 2 * maxUnread / step {
				time.Sleep(step)
				c.each(b)
			}
			if got := <-took; got != c.want {
				t.Errorf("%s: got a pause of %s, want %s", name, got, c.want)
			}
		})
	}
}

func TestTooManyPausedConnectionsAreClosed(t *testing.T) {
	b, answer := new(backpressure), httptest.NewRecorder()
	b.paused.Store(maxPaused)
	if b.refuse(answer) || answer.Header().Get("Connection") != "close" {
		t.Errorf("got the headers %v, want the connection closed without a pause", answer.Header())
	}
}
