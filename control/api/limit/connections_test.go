package limit

import (
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"ecs/control/connlimit"
)

func TestOldestIdleConnectionIsClosedFirst(t *testing.T) {
	d := &connTracker{idle: connlimit.New(2)}
	s := &http.Server{Handler: http.NotFoundHandler()}
	d.install(s)
	var pipes []net.Conn
	for range 6 {
		a, b := net.Pipe()
		defer b.Close()
		pipes = append(pipes, a)
		s.ConnState(a, http.StateNew)
		switch len(pipes) {
		case 2: // the second connection has sent a valid key
			d.requestStarted(a)
			d.authenticated(a)
			d.requestEnded(a)
		case 4: // the fourth connection has a request in progress
			d.requestStarted(a)
		}
	}
	closed := func(c net.Conn) bool {
		c.SetReadDeadline(time.Now().Add(time.Millisecond))
		_, err := c.Read(make([]byte, 1))
		return err == io.ErrClosedPipe
	}
	for i, want := range []bool{true, false, true, false, false, false} {
		if got := closed(pipes[i]); got != want {
			t.Errorf("connection %d: closed %v, want %v", i, got, want)
		}
	}
	d.requestEnded(pipes[3]) // with a wrong key, so it is now the newest idle connection
	if closed(pipes[3]) || !closed(pipes[4]) {
		t.Error("the server closed the connection whose request has just ended instead of the oldest idle one")
	}
	for _, c := range pipes {
		s.ConnState(c, http.StateClosed)
		d.requestEnded(c) // its handler ends after the connection was closed
	}
	if got := d.idle.Len() + len(d.conns); got != 0 {
		t.Errorf("%d connections are remembered after all were closed", got)
	}
}
