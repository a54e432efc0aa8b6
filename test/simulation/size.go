package simulation

import (
	"context"
	"fmt"
	"slices"
	"time"

	"ecs/agent"
	"ecs/internal/gossip/gossiptest"
	"ecs/proto/api"
)

// AddControl starts another control node, which joins the running cluster.
func (c *Cluster) AddControl() *Control {
	c.addedControls++
	n := &Control{c: c, host: c.Net.Host(fmt.Sprintf("c%d", c.addedControls+c.opts.Controls)),
		zone: c.opts.Zones[len(c.Controls)%len(c.opts.Zones)], late: true}
	n.Start()
	c.Client.setControls(func(all []*Control) []*Control { return append(all, n) })
	return n
}

// AddAgent starts another agent with its own engine.
func (c *Cluster) AddAgent() *Agent {
	c.addedAgents++
	a := newAgent(c, c.opts.Agents+c.addedAgents-1)
	c.Agents = append(c.Agents, a)
	a.Start()
	return a
}

// RemoveControl has a control node leave, and waits until it has.
func (c *Cluster) RemoveControl(n *Control) error {
	c.Client.setControls(func(all []*Control) []*Control {
		return slices.DeleteFunc(all, func(other *Control) bool { return other == n })
	})
	err := n.server.Departure.Leave(context.Background(), false, func(string) {})
	if err != nil {
		c.Client.setControls(func(all []*Control) []*Control { return append(all, n) })
		return err
	}
	<-n.done
	return nil
}

// ForceOut has the leader remove a control node that can't be reached.
func (c *Cluster) ForceOut(n *Control) error {
	_, err := c.Leader().server.Roster.RequestLeave(context.Background(), n.host.Name(), true)
	return err
}

// Named reports whether the leader's Raft configuration contains a control node.
func (c *Cluster) Named(n *Control) bool {
	leader := c.Leader()
	if leader == nil {
		return false
	}
	return slices.ContainsFunc(leader.server.Health.Info().Voters, func(v api.Voter) bool { return v.ID == n.host.Name() })
}

// RemoveAgent has an agent leave, and waits until it has. Its engine's records are kept
// for the checks.
func (c *Cluster) RemoveAgent(a *Agent) {
	a.stop(agent.ErrForGood)
	c.Agents = slices.DeleteFunc(c.Agents, func(other *Agent) bool { return other == a })
	c.former = append(c.former, a)
}

// Lose deletes the disk of a crashed control node.
func (n *Control) Lose() { n.stores = nil }

// Voters returns the number of voters, according to the leader.
func (c *Cluster) Voters() (voters int) {
	leader := c.Leader()
	if leader == nil {
		return 0
	}
	info := leader.server.Health.Info()
	for _, v := range info.Voters {
		if v.Leader != (v.ID == info.Leader) {
			c.T.Errorf("the leader is %q, but the cluster describes a control node as %+v", info.Leader, v)
		}
		if v.Voter {
			voters++
		}
	}
	return voters
}

// Ready waits until there are a leader and the given number of voters, and every agent
// accepts tasks.
func (c *Cluster) Ready(limit time.Duration, voters int) {
	c.T.Helper()
	c.Until(limit, fmt.Sprintf("%d voters and every agent registered", voters), func() bool {
		return c.Voters() == voters && c.ready()
	})
}

// gossipAddrs returns the gossip addresses of the current control nodes.
func (c *Cluster) gossipAddrs() []string {
	var addrs []string
	for _, n := range c.Controls {
		addrs = append(addrs, gossiptest.Addr(n.host.Name(), gossipPort))
	}
	return addrs
}

// Votes reports whether a control node is a voter, according to the leader.
func (c *Cluster) Votes(n *Control) bool {
	leader := c.Leader()
	if leader == nil {
		return false
	}
	for _, v := range leader.server.Health.Info().Voters {
		if v.ID == n.host.Name() && v.Voter {
			return true
		}
	}
	return false
}

// Leading returns the term that the node knows, and whether it is the leader in it.
func (n *Control) Leading() (term uint64, leading bool) { return n.server.Leading() }

// Recover permanently loses all control nodes but one. That one recovers from its log and
// starts the cluster's next incarnation.
func (c *Cluster) Recover(survivor *Control) {
	c.T.Helper()
	for _, n := range c.Controls {
		n.Crash()
	}
	if _, err := survivor.stores.Recover(survivor.host.Name()); err != nil {
		c.T.Fatalf("recover %s: %v", survivor.host.Name(), err)
	}
	c.Client.setControls(func([]*Control) []*Control { return []*Control{survivor} })
	survivor.Restart()
}

// Endangered tells a control node that its machine is switched off soon, or is not after all.
func (n *Control) Endangered(on bool) { n.server.Departure.Endangered(context.Background(), on) }

// StepAside has a control node hand over leadership before its machine pauses.
func (n *Control) StepAside() { n.server.Departure.HandOver(context.Background()) }
