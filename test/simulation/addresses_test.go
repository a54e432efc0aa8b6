package simulation_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/internal/gossip"
	"ecs/proto/api"
	"ecs/test/simulation"
)

const newRaftPort = 17449

// restartAtNewAddresses crashes all control nodes, and starts them with other addresses for Raft.
func restartAtNewAddresses(c *simulation.Cluster) {
	for _, n := range c.Controls {
		n.Crash()
	}
	for _, n := range c.Controls {
		n.RaftPort = newRaftPort
		n.Restart()
	}
}

func awaitNewAddresses(c *simulation.Cluster) {
	c.T.Helper()
	c.Ready(time.Minute, len(c.Controls))
	old := func(v api.Voter) bool { return !strings.HasSuffix(v.Addr, fmt.Sprint(":", newRaftPort)) }
	for _, n := range c.Controls {
		c.Until(time.Minute, "the configuration has the new addresses", func() bool {
			return n.Ready() && !slices.ContainsFunc(n.Describe().Voters, old)
		})
	}
}

func TestControlNodesFindEachOtherAtNewAddresses(t *testing.T) {
	for _, controls := range []int{1, 3} {
		simulation.Bubble(t, simulation.Options{Controls: controls, Agents: 1}, func(c *simulation.Cluster) {
			restartAtNewAddresses(c)
			awaitNewAddresses(c)
		})
	}
}

func TestControlNodesThatKnowNoNewAddressNameTheCommandThatHelps(t *testing.T) {
	moved := false
	forget := func(cfg *gossip.Config) {
		if moved {
			cfg.Join = nil
		}
	}
	simulation.Bubble(t, simulation.Options{Agents: 1, Gossip: forget}, func(c *simulation.Cluster) {
		moved = true
		c.Agents[0].Crash()
		restartAtNewAddresses(c)
		time.Sleep(time.Minute)
		reasons := strings.Join(c.Controls[1].Describe().Health.Reasons, "; ")
		if !strings.Contains(reasons, "changed from c2:7449 to c2:17449") || !strings.Contains(reasons, "ecsctl join") {
			c.T.Errorf("got %q, want the changed address and the command", reasons)
		}
		ctx, cancel := context.WithTimeout(c.T.Context(), time.Minute)
		defer cancel()
		for _, n := range c.Controls[1:] {
			if err := n.Join(ctx, c.Controls[0]); err != nil {
				c.T.Fatal(err)
			}
		}
		moved = false
		c.Agents[0].Restart()
		awaitNewAddresses(c)
	})
}

func TestANodeThatRestartsWithoutALeaderShowsWhereItsLogEnds(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Agents: 1}, func(c *simulation.Cluster) {
		survivor := c.Leader()
		applied, term := survivor.Snapshot().Index(), survivor.Describe().Term
		if survivor.Describe().Stale {
			c.T.Error("the leader calls its state stale")
		}
		for _, n := range c.Controls {
			n.Crash()
		}
		survivor.Restart()
		time.Sleep(20 * time.Second)
		got := survivor.Describe()
		if !got.Stale || got.LastIndex < applied || got.LastTerm != term {
			c.T.Errorf("got stale %v and entry %d of term %d, want a stale state and at least entry %d of term %d",
				got.Stale, got.LastIndex, got.LastTerm, applied, term)
		}
		want := fmt.Sprintf("term %d, index %d", got.LastTerm, got.LastIndex)
		if reasons := strings.Join(got.Health.Reasons, "; "); !strings.Contains(reasons, want) {
			c.T.Errorf("got %q from the health check, which needs no key, want %q in it", reasons, want)
		}
	})
}
