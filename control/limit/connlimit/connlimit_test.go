package connlimit_test

import (
	"net"
	"testing"
	"time"

	"ecs/control/limit/connlimit"
)

// conn is a connection with a remote address; nothing else is used.
type conn struct {
	net.Conn
	from string
}

func (c *conn) RemoteAddr() net.Addr { return address(c.from) }

type address string

func (a address) Network() string { return "tcp" }
func (a address) String() string  { return string(a) }

func TestAFloodMakesRoomAtItsOwnExpense(t *testing.T) {
	s := connlimit.New(4)
	first := &conn{from: "192.0.2.1:1"} // the oldest connection
	if got := s.Add(first); got != nil {
		t.Fatalf("got %v closed, want none", got)
	}
	var flood []*conn
	for range 1000 {
		c := &conn{from: "192.0.2.66:2"}
		flood = append(flood, c)
		evicted := s.Add(c)
		if len(flood) <= 3 {
			if evicted != nil {
				t.Fatalf("connection %d: one was evicted although there was room", len(flood))
			}
			continue
		}
		if want := flood[len(flood)-4]; len(evicted) != 1 || evicted[0] != want {
			t.Fatalf("connection %d: got %v closed, want the flood's oldest", len(flood), evicted)
		}
	}
	if got := s.Len(); got != 4 {
		t.Errorf("got %d connections, want 4", got)
	}
	// An authenticated connection is no longer counted.
	s.Forget(first)
	s.Forget(first)
	if got := s.Add(&conn{from: "192.0.2.2:3"}); got != nil {
		t.Errorf("got %v closed, want none", got)
	}
}

func TestClientsThatArriveTogetherAreSpared(t *testing.T) {
	s := connlimit.NewWithGrace(2, 5, time.Hour)
	for i := range 5 {
		if got := s.Add(&conn{from: "192.0.2.1:1"}); got != nil {
			t.Errorf("connection %d: got %v closed, want none so early", i+1, got)
		}
	}
	if got := s.Add(&conn{from: "192.0.2.1:1"}); len(got) != 1 || s.Len() != 5 {
		t.Errorf("got %d closed and %d kept, want 1 and 5", len(got), s.Len())
	}
	s = connlimit.NewWithGrace(2, 5, time.Nanosecond)
	for range 5 {
		s.Add(&conn{from: "192.0.2.1:1"})
		time.Sleep(time.Microsecond) // longer than the grace
	}
	if s.Len() != 2 {
		t.Errorf("got %d connections that were silent for longer than the grace, want 2", s.Len())
	}
}

func TestWhatIsForgottenLeavesNothing(t *testing.T) {
	s := connlimit.New(2)
	a, b := &conn{from: "[2001:db8::1]:1"}, &conn{from: "[2001:db8::2]:1"}
	s.Add(a)
	s.Add(b)
	if got := s.Add(&conn{from: "192.0.2.1:1"}); len(got) != 1 || got[0] != a {
		t.Errorf("got %v closed, want the oldest of the /64 that both are of", got)
	}
	s.Forget(b)
	if got := s.Len(); got != 1 {
		t.Errorf("got %d connections, want 1", got)
	}
}

func TestNetworkGroupsAddresses(t *testing.T) {
	for address, want := range map[string]string{
		"192.0.2.1:80":           "192.0.2.1",
		"[::ffff:192.0.2.1]:80":  "192.0.2.1",
		"[2001:db8:1:2:3::4]:80": "2001:db8:1:2::/64",
		"[fe80::1%eth0]:80":      "fe80::/64",
		"192.0.2.1":              "192.0.2.1",
		"pipe":                   "pipe",
	} {
		if got := connlimit.Network(address); got != want {
			t.Errorf("%s: got %s, want %s", address, got, want)
		}
	}
}
