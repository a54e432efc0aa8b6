package membership

import (
	"errors"
	"testing"
)

// A node that was told to stop stays a member, and keeps its log, even if it is then
// asked to leave.
func TestAStoppingNodeDoesNotLeave(t *testing.T) {
	s := NewDeparture(Config{})
	s.busy.Store(true)
	if _, ok := s.begin(false, nil); ok {
		t.Error("a leave began after the stop")
	}
	close(s.done)
	if s.Left() {
		t.Error("the node reports that it has left")
	}
}

// A queued request to leave that was never handled does not make the node leave.
func TestAQueuedLeaveDoesNotCountAsLeft(t *testing.T) {
	s := NewDeparture(Config{})
	if _, ok := s.begin(false, nil); !ok {
		t.Fatal("the first leave did not begin")
	}
	if s.Left() {
		t.Error("the node reports that it has left before it has stopped")
	}
	close(s.done)
	if s.Left() {
		t.Error("the node reports that it has left")
	}
	if err := s.outcome(); err != errStopping {
		t.Errorf("got %v, want %v", err, errStopping)
	}
}

// Only one leave is possible at a time. After it is cancelled, another one may begin.
func TestAnotherLeaveMayFollowACancelledOne(t *testing.T) {
	g := NewDeparture(Config{})
	first, ok := g.begin(false, nil)
	if !ok {
		t.Fatal("the first leave did not begin")
	}
	if _, ok := g.begin(true, nil); ok {
		t.Error("a second leave began at the same time")
	}
	if got := <-g.asked; got != first {
		t.Errorf("got %+v, want the first request", got)
	}
	why := errors.New("the cluster needs it")
	g.cancel(first, why)
	if <-first.cancelled; first.err != why {
		t.Errorf("got %v, want %v", first.err, why)
	}
	if _, ok := g.begin(false, nil); !ok {
		t.Error("another leave did not begin")
	}
}
