package replica

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ecs/internal/pki"
)

func TestOpenConnectionsWithoutHandshakeDoNotLockPeersOut(t *testing.T) {
	ca, err := pki.NewCA("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	cert, key, err := ca.Issue(pki.Identity{Cluster: "test", Role: pki.RoleControl, ID: "x"}, nil, time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	node, err := pki.NewNode(ca.CertPEM(), cert, key)
	if err != nil {
		t.Fatal(err)
	}
	open := func() *stream {
		l := listen(t)
		s := NewTLSStream(l, l.Addr().String(), node.ServerTLS(pki.RoleControl), node.DialFunc(pki.RoleControl)).(*stream)
		t.Cleanup(func() { s.Close() })
		return s
	}
	s, peer := open(), open()
	heard := serveReads(s)
	serveReads(peer)
	for range maxUnauthenticated + 50 {
		conn, err := net.Dial("tcp", s.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	// This is before the handshakes of the others time out.
	late := time.After(handshakeWithin - time.Second)
	in, err := peer.Dial(raft.ServerAddress(s.Addr().String()), handshakeWithin)
	if err != nil {
		t.Fatalf("a peer dials: %v", err)
	}
	if _, err := in.Write([]byte{1}); err != nil {
		t.Fatalf("a peer writes: %v", err)
	}
	select {
	case <-heard:
	case <-late:
		t.Fatal("a peer is not served while other clients hold connections")
	}
	out, err := s.Dial(raft.ServerAddress(peer.Addr().String()), handshakeWithin)
	if err != nil {
		t.Fatalf("the node dials: %v", err)
	}
	out.Close()
	if got := s.unauthenticated.Len(); got >= maxUnauthenticated {
		t.Errorf("got %d unauthenticated connections, want fewer than %d, without the peer's", got, maxUnauthenticated)
	}
}

// serveReads reads from each connection as Raft does, and reports the first byte from a
// peer.
func serveReads(s *stream) (heard <-chan struct{}) {
	got := make(chan struct{}, 1)
	go func() {
		for {
			conn, err := s.Accept()
			if err != nil {
				return
			}
			go func() {
				if _, err := conn.Read(make([]byte, 1)); err != nil {
					conn.Close()
					return
				}
				select {
				case got <- struct{}{}:
				default:
				}
			}()
		}
	}()
	return got
}

func TestAnIdleLeaderSendsFewHeartbeatsButAnswersAtOnce(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader()
		up := l.node.raft.up.Load()
		time.Sleep(10 * time.Second)
		before := up.transport.requests.Load()
		time.Sleep(time.Minute)
		timing := DefaultConfig().Timing
		beats := uint64(time.Minute / (timing.HeartbeatTimeout / beatsPerTimeout))
		repeats := uint64(time.Minute / timing.CommitTimeout)
		if got, most := up.transport.requests.Load()-before, 2*(beats+repeats)+4; got > most {
			t.Errorf("got %d requests to followers in a minute, want at most %d", got, most)
		}
		for range 20 {
			time.Sleep(37 * time.Millisecond)
			start := time.Now()
			if err := l.node.Verify(t.Context()); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(start); took > 5*time.Millisecond {
				t.Errorf("a leadership check took %v on a network without delay", took)
			}
		}
	})
}

// VerifyAtNextBeat uses heartbeats that are sent anyway. It must not succeed on a leader
// without contact to the others.
func TestVerifyAtNextBeatSendsNoRequests(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader()
		up := l.node.raft.up.Load()
		asked := func(check bool) uint64 {
			before, end := up.transport.requests.Load(), time.Now().Add(time.Minute)
			for time.Now().Before(end) {
				start := time.Now()
				if check {
					if err := l.node.VerifyAtNextBeat(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				if took := time.Since(start); took > 2*up.transport.beat {
					t.Errorf("a check took %v, want at most two intervals of %v", took, up.transport.beat)
				}
				time.Sleep(time.Second)
			}
			return up.transport.requests.Load() - before
		}
		if idle, checked := asked(false), asked(true); checked > idle+idle/10 {
			t.Errorf("got %d requests a minute with checks, and %d without: want no more", checked, idle)
		}
		c.net.Isolate(l.name)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := l.node.VerifyAtNextBeat(ctx); err == nil {
			t.Error("the leadership was confirmed without contact to the followers")
		}
	})
}

func TestFollowersAreNotifiedOfANewLeader(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader()
		f := c.follower(l)
		synctest.Wait()
		l.kill()
		start := time.Now()
		for {
			changed := f.node.LeaderChanged()
			if id, _ := f.node.Leader(); id != "" && id != l.name {
				return
			}
			select {
			case <-changed:
			case <-time.After(5*time.Second - time.Since(start)):
				t.Fatal("got no notification of the new leader within 5s")
			}
		}
	})
}
