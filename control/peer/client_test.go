package peer

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/gossip"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/internal/telemetry/measure"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/test/simulation/memnet"
)

func TestControlNodesAreRememberedAfterGossipDropsThem(t *testing.T) {
	var known Directory
	c2 := gossip.Member{ID: "c2", Role: "control", RPCAddr: "c2:1", GossipAddr: "c2:2"}
	known.note([]gossip.Member{c2})
	first := known.note(nil)
	if got := first["c2"]; got != c2 {
		t.Errorf("got %+v, want the members that gossip has shown", got)
	}
	if got := known.GossipAddrs(state.NewStore(state.Limits{}).Snapshot()); !slices.Equal(got, []string{"c2:2"}) {
		t.Errorf("got %v to rejoin, want only c2's address", got)
	}
	moved := c2
	moved.RPCAddr = "c2:9"
	if got := known.note([]gossip.Member{moved})["c2"].RPCAddr; got != "c2:9" {
		t.Errorf("got %s, want the newest address", got)
	}
	if got := first["c2"]; got != c2 {
		t.Errorf("got %+v, changed while a reader had it", got)
	}
}

// leaderAlone calls f with a client whose replica leads a cluster of one.
func leaderAlone(t *testing.T, f func(t *testing.T, s *Client)) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New(1).Host("c1")
		l, err := host.Listen(7449)
		if err != nil {
			t.Fatal(err)
		}
		cfg := replica.DefaultConfig()
		cfg.ID, cfg.Stores, cfg.Store = "c1", replica.MemStores(), state.NewStore(state.Limits{})
		cfg.Stream = replica.NewStream(l, "c1:7449", host.DialFunc())
		cfg.Logger, cfg.Metrics = slog.New(slog.NewTextHandler(io.Discard, nil)), measure.Discard()
		raft := replica.New(cfg)
		s := NewClient(raft, cfg.Store, NewDirectory("c1", raft, gossip.New(gossip.Config{Self: gossip.Member{ID: "c1"}})), nil, cfg.Logger)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- s.raft.Run(ctx) }()
		defer func() {
			cancel()
			if err := <-ended; err != nil {
				t.Errorf("the replica ended with %v", err)
			}
		}()
		<-s.raft.Ready()
		if err := s.raft.Bootstrap(map[string]string{"c1": "c1:7449"}); err != nil {
			t.Fatal(err)
		}
		for {
			_, leading, changed := s.raft.Leadership()
			if leading {
				break
			}
			<-changed
		}
		f(t, s)
	})
}

// The API can then tell a caller whose key has just ended from a failure of the cluster.
func TestAFollowersSyncSaysThatItWasCancelled(t *testing.T) {
	cfg := replica.DefaultConfig()
	cfg.ID, cfg.Store = "c1", state.NewStore(state.Limits{})
	cfg.Logger, cfg.Metrics = slog.New(slog.DiscardHandler), measure.Discard()
	raft, members := replica.New(cfg), gossip.New(gossip.Config{Self: gossip.Member{ID: "c1"}})
	follower := NewClient(raft, cfg.Store, NewDirectory("c1", raft, members), nil, cfg.Logger)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := follower.Sync(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want an error that wraps context.Canceled", err)
	}
}

func TestATooLargeCommandIsRefusedAtOnce(t *testing.T) {
	huge := state.Submit{Task: &task.Task{ID: "t", Spec: task.Spec{Secrets: bytes.Repeat([]byte("x"), 1<<20)}}}
	leaderAlone(t, func(t *testing.T, s *Client) {
		answer, err := NewService(s, fromControl, Handlers{}).Forward(t.Context(), &ecsv1.ForwardRequest{Commands: []*ecsv1.Command{state.ToWire(huge, time.Now())}})
		if err != nil {
			t.Fatalf("forwarded: %v", err)
		}
		if got := answer.GetForwarded()[0].GetRefusal().GetCode(); got != string(task.CodeTooLarge) {
			t.Errorf("forwarded: got code %q, want %q", got, task.CodeTooLarge)
		}
		start := time.Now()
		_, err = s.retry(t.Context(), huge)
		if refusal, ok := err.(*task.Error); !ok || refusal.Code != task.CodeTooLarge {
			t.Errorf("got %v, want a refusal %q", err, task.CodeTooLarge)
		}
		if took := time.Since(start); took > 0 {
			t.Errorf("refused after %v, want at once", took)
		}
	})
}

func fromControl(context.Context) (pki.Identity, error) {
	return pki.Identity{Role: pki.RoleControl, ID: "c2"}, nil
}
