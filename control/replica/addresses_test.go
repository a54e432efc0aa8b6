package replica

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// exchangeAddresses restarts each node on the machine of the next one, as a DHCP server may arrange it.
// Each node learns the addresses of the others only if told is true.
func exchangeAddresses(c *cluster, told bool) (addrs map[string]string) {
	c.stop()
	addrs = make(map[string]string)
	ids := make(map[string]string) // by machine
	for i, m := range c.nodes {
		id := m.name
		m.name = fmt.Sprintf("c%d", (i+1)%len(c.nodes)+1)
		ids[m.name] = id
		addrs[id] = fmt.Sprintf("%s:%d", m.name, raftPort)
	}
	c.tune = func(cfg *Config) {
		id := ids[cfg.ID]
		cfg.ID = id
		cfg.Announced = func() map[string]string {
			if told {
				return addrs
			}
			return map[string]string{id: addrs[id]}
		}
	}
	for _, m := range c.nodes {
		m.restart()
	}
	return addrs
}

func TestNodesThatHaveExchangedTheirAddressesElectALeaderAndRecordThem(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		c.leader().mustSubmit("before")
		addrs := exchangeAddresses(c, true)
		leader := c.leader()
		for id, addr := range addrs {
			err := leader.node.Reconfigure(t.Context(), func(turn *Turn) error { return turn.Move(id, addr) })
			if err != nil {
				t.Fatal(err)
			}
		}
		for _, v := range leader.node.Voters() {
			if v.Addr != addrs[v.ID] || !v.Voter {
				t.Errorf("got %+v, want a voter at %s", v, addrs[v.ID])
			}
		}
		leader.mustSubmit("after")
		if sn := c.settled(); sn.Task("before") == nil || sn.Task("after") == nil {
			t.Error("a task is missing")
		}
	})
}

func TestANodeAtTheOldAddressOfAPeerDoesNotVoteForThatPeer(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		term := c.leader().node.Term()
		exchangeAddresses(c, false)
		for _, m := range c.nodes[1:] {
			m.stop()
		}
		time.Sleep(time.Minute)
		if alone := c.nodes[0].node; alone.Term() != term {
			t.Errorf("the term has risen from %d to %d, so the node has counted its own pre-vote twice",
				term, alone.Term())
		}
	})
}

// Until gossip has the new addresses, only its responses show that a node is not the peer that was there before.
func TestANodeAtTheOldAddressOfAPeerDoesNotRespondForThatPeer(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		gone := c.follower(leader)
		goneID := gone.name
		gone.stop()
		c.tune = func(cfg *Config) { cfg.ID = "other" }
		gone.restart()
		time.Sleep(time.Minute)
		if contact, _ := leader.node.Contact(goneID); contact.Heard < time.Minute && contact.Addr != "" {
			t.Errorf("got %+v, so the leader counts the responses of another node", contact)
		}
	})
}

func TestANodeCannotMoveToTheAddressOfOneThatRuns(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		c.settled()
		mover := c.follower(leader).name
		before := leader.node.Voters()
		for _, v := range before {
			err := leader.node.Reconfigure(t.Context(), func(turn *Turn) error { return turn.Move(mover, v.Addr) })
			if after := leader.node.Voters(); !slices.Equal(after, before) {
				t.Fatalf("move %s to the address of %s: got %+v and the error %v", mover, v.ID, after, err)
			}
		}
	})
}
