package simulation

import (
	"bytes"
	"fmt"
	"time"

	"ecs/control/replica"
	"ecs/control/state"
)

// Backup is the state of a cluster at one moment.
type Backup struct {
	state *state.Snapshot
	term  uint64
}

// Backup returns a backup of the node's state.
func (n *Control) Backup() Backup {
	term, _ := n.Leading()
	return Backup{n.Snapshot(), term}
}

// HasSnapshot reports whether a node without Options.Disk would start from a snapshot of its state.
func (n *Control) HasSnapshot() bool {
	all, err := n.stores.Snapshots.List()
	if err != nil {
		n.c.T.Fatal(err)
	}
	return len(all) > 0
}

// Restore returns a control node on a new machine, with the state of a backup and the cluster's
// keys and settings. It is not started, and is none of the cluster's Controls.
func (c *Cluster) Restore(b Backup) *Control {
	c.T.Helper()
	c.addedControls++
	return c.RestoreAt(fmt.Sprint("r", c.addedControls), b)
}

// RestoreAt is Restore on the machine with that name.
func (c *Cluster) RestoreAt(host string, b Backup) *Control {
	c.T.Helper()
	n := &Control{c: c, host: c.Net.Host(host), zone: c.opts.Zones[0], late: true, stores: replica.MemStores(), MayYield: true}
	if _, err := n.stores.Restore(n.Name(), fmt.Sprint(n.Name(), ":", raftPort), c.encode(b.state), b.term); err != nil {
		c.T.Fatal(err)
	}
	return n
}

// Copy is like Restore, but makes a separate cluster. A real copy also has its own certificate
// authority. This network has no certificates, so here nothing refuses the copy's calls.
func (c *Cluster) Copy(b Backup) *Control {
	c.T.Helper()
	store := state.NewStore(state.Limits{})
	if err := store.Restore(c.encode(b.state)); err != nil {
		c.T.Fatal(err)
	}
	name := fmt.Sprint("copy-", c.addedControls)
	n := c.Restore(Backup{store.Copied(name, time.Now()), b.term})
	n.label, n.MayYield = name, false
	return n
}

func (c *Cluster) encode(sn *state.Snapshot) *bytes.Buffer {
	var record bytes.Buffer
	if err := sn.Write(&record); err != nil {
		c.T.Fatal(err)
	}
	return &record
}

// Yielded returns the error with which the node has given way to another incarnation of its
// cluster, or nil.
func (n *Control) Yielded() error {
	if n.Up() {
		return nil
	}
	return n.yielded
}

// Replace makes a restored node the only one of the cluster's Controls.
func (c *Cluster) Replace(n *Control) {
	c.Client.setControls(func([]*Control) []*Control { return []*Control{n} })
}

// AddAgentTo starts an agent that knows only a restored node. It is none of the cluster's Agents.
func (c *Cluster) AddAgentTo(n *Control) *Agent {
	c.addedAgents++
	a := newAgent(c, c.opts.Agents+c.addedAgents-1)
	a.only = n
	a.Start()
	return a
}
