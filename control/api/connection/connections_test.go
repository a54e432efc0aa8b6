package connection

import (
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"ecs/control/limit/connlimit"
	"ecs/internal/shares"
)

func TestOldestIdleConnectionIsClosedFirst(t *testing.T) {
	d := &connTracker{idle: connlimit.New(2), kept: shares.NewPool(2)}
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
			d.authenticated(a, "ann")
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

func TestOneOwnersIdleConnectionsLeaveRoomForOthers(t *testing.T) {
	d := &connTracker{idle: connlimit.New(2), kept: shares.NewPool(8)}
	d.install(&http.Server{})
	owners := make(map[net.Conn]string)
	for i := range 41 {
		c, _ := net.Pipe()
		if owners[c] = "greedy"; i == 20 {
			owners[c] = "small"
		}
		d.stateChanged(c, http.StateNew)
		for range 2 {
			d.requestStarted(c)
			d.authenticated(c, owners[c])
			d.requestEnded(c)
		}
	}
	open := make(map[string]int)
	for c, owner := range owners {
		if c.SetDeadline(time.Time{}) == nil {
			open[owner]++
		}
		d.stateChanged(c, http.StateClosed)
	}
	if open["greedy"] != 4+2 || open["small"] != 1 || d.kept.Used() != 0 {
		t.Errorf("%v stayed open, and %d places are taken after all were closed; want 6 and 1, and none", open, d.kept.Used())
	}
}
