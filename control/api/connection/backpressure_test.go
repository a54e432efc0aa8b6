package connection

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

func TestWhenAPausedConnectionIsReadAgain(t *testing.T) {
	const step = 150 * time.Millisecond
	for name, c := range map[string]struct {
		each func(*Backpressure)
		want time.Duration
	}{
		"the overload ends":   {func(*Backpressure) {}, pressureLasts},
		"it goes on":          {func(b *Backpressure) { b.Refuse(httptest.NewRecorder()) }, maxUnread},
		"others are accepted": {(*Backpressure).Accept, resumeEvery * step},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, answer, began := NewBackpressure(), httptest.NewRecorder(), time.Now()
			b.Refuse(answer)
			took := make(chan time.Duration, 1)
			go func() { b.Pause(answer, httptest.NewRequest(http.MethodGet, "/", nil), nil); took <- time.Since(began) }()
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
	b, answer := new(Backpressure), httptest.NewRecorder()
	b.paused.Store(maxPaused)
	if b.Refuse(answer) || answer.Header().Get("Connection") != "close" {
		t.Errorf("got the headers %v, want the connection closed without a pause", answer.Header())
	}
}
