package replica

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/test/simulation/memnet"
)

// aGate returns an open gate of a node with the given incarnation.
func aGate(t *testing.T, net *memnet.Net, name string, l state.IncarnationID) *gate {
	t.Helper()
	store := state.NewStore(state.Limits{})
	if l.Cluster != "" {
		data, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(state.Found{Cluster: l.Cluster}, time.Now())}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := store.Apply(1, data); err != nil {
			t.Fatal(err)
		}
	}
	if l.Recovery != "" {
		store.Recovered(100, l.Recovery)
	}
	host := net.Host(name)
	listener, err := host.Listen(raftPort)
	if err != nil {
		t.Fatal(err)
	}
	g := &gate{StreamLayer: NewStream(listener, listener.Addr().String(), host.DialFunc()),
		store: store, stable: raft.NewInmemStore(), log: logger(t, name)}
	g.open.Store(true)
	return g
}

func TestForeignPeersAreRefused(t *testing.T) {
	for _, tt := range []struct {
		name           string
		caller, called state.IncarnationID
		want           bool
	}{
		{"the same history", state.IncarnationID{Cluster: "one", Recovery: "r"}, state.IncarnationID{Cluster: "one", Recovery: "r"}, true},
		{"caller from before the recovery", state.IncarnationID{Cluster: "one"}, state.IncarnationID{Cluster: "one", Recovery: "r"}, false},
		{"called node from before the recovery", state.IncarnationID{Cluster: "one", Recovery: "r"}, state.IncarnationID{Cluster: "one"}, false},
		{"recovered separately", state.IncarnationID{Cluster: "one", Recovery: "q"}, state.IncarnationID{Cluster: "one", Recovery: "r"}, false},
		{"caller of another cluster", state.IncarnationID{Cluster: "two"}, state.IncarnationID{Cluster: "one"}, false},
		{"new called node", state.IncarnationID{Cluster: "one", Recovery: "r"}, state.IncarnationID{}, true},
		{"new caller", state.IncarnationID{}, state.IncarnationID{Cluster: "one"}, true},
		{"new caller, recovered called node", state.IncarnationID{}, state.IncarnationID{Cluster: "one", Recovery: "r"}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			net := memnet.New(1)
			caller, called := aGate(t, net, "c1", tt.caller), aGate(t, net, "c2", tt.called)
			defer caller.Close()
			defer called.Close()
			got := make(chan string, 1)
			go func() {
				conn, err := called.Accept()
				if err != nil {
					got <- err.Error()
					return
				}
				defer conn.Close()
				b := make([]byte, 10)
				if _, err := io.ReadFull(conn, b); err != nil {
					got <- err.Error()
					return
				}
				got <- string(b)
			}()
			conn, err := caller.Dial(raft.ServerAddress(called.Addr().String()), time.Second)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			for i, part := range []string{"01234", "56789"} {
				// The first part carries the preface, so a refused caller may find the
				// connection closed when it writes the second.
				if n, err := conn.Write([]byte(part)); (n != len(part) || err != nil) && (tt.want || i == 0) {
					t.Errorf("%s: wrote %d, %v, want %d", tt.name, n, err, len(part))
				}
			}
			if heard := <-got; (heard == "0123456789") != tt.want {
				t.Errorf("%s: received %q, want the connection accepted: %v", tt.name, heard, tt.want)
			}
		})
	}
}

// The incarnation is checked when data arrives, not only when the connection begins.
func TestAPeerThatBecomesForeignIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := memnet.New(1)
		caller, called := aGate(t, net, "c1", state.IncarnationID{Cluster: "one"}), aGate(t, net, "c2", state.IncarnationID{})
		defer caller.Close()
		defer called.Close()
		heard := make(chan string)
		go func() {
			defer close(heard)
			conn, err := called.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
			b := make([]byte, 5)
			for {
				if _, err := io.ReadFull(conn, b); err != nil {
					return
				}
				heard <- string(b)
			}
		}()
		conn, err := caller.Dial(raft.ServerAddress(called.Addr().String()), time.Second)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Write([]byte("first")); err != nil || <-heard != "first" {
			t.Fatalf("%v, want data accepted from a peer that is not known to be foreign", err)
		}
		synctest.Wait() // it continues to read
		if err := called.storeIncarnation(state.IncarnationID{Cluster: "two"}); err != nil {
			t.Fatal(err)
		}
		_, err = conn.Write([]byte("later"))
		if got, more := <-heard; more {
			t.Errorf("received %q (%v) from another cluster, want nothing", got, err)
		}
	})
}

// A node that was new when it dialed dials again when it knows its cluster.
func TestConnectionsWithAnOldIncarnationAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := memnet.New(1)
		caller, called := aGate(t, net, "c1", state.IncarnationID{}), aGate(t, net, "c2", state.IncarnationID{})
		defer caller.Close()
		defer called.Close()
		conn, err := caller.Dial(raft.ServerAddress(called.Addr().String()), time.Second)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		want := state.IncarnationID{Cluster: "one", Recovery: "r"}
		if err := caller.storeIncarnation(want); err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Write([]byte("x")); err == nil {
			t.Error("the old connection still works")
		}
		again := &gate{store: caller.store}
		if err := again.loadIncarnation(caller.stable); err != nil || again.incarnation() != want {
			t.Errorf("got %+v, %v after a restart, want %+v", again.incarnation(), err, want)
		}
	})
}

func TestPrefaceIsReadAsWritten(t *testing.T) {
	want := state.IncarnationID{Cluster: "one", Recovery: strings.Repeat("r", 255)}
	whole := appendPreface(nil, want)
	if got, err := readPreface(bytes.NewReader(whole)); err != nil || got != want {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	for n := range whole {
		if got, err := readPreface(bytes.NewReader(whole[:n])); err == nil {
			t.Errorf("got %+v of the first %d bytes, want an error", got, n)
		}
	}
	if _, err := readPreface(strings.NewReader("\x00\x88raft as it is")); err == nil {
		t.Error("a connection without a preface was accepted")
	}
}
