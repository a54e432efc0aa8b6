package simulation

import (
	"context"
	"slices"
	"sync"

	"ecs/internal/gossip"
	"ecs/internal/node"
	"ecs/test/simulation/memnet"
)

// ringDisk is the gossip data on a node's disk: the keys, and the last known control
// nodes.
type ringDisk struct {
	mu       sync.Mutex
	ring     gossip.Ring
	controls []string
}

func (d *ringDisk) told() (version uint64, keys int, encrypts string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ring.Version == 0 {
		return 0, 0, ""
	}
	return d.ring.Version, len(d.ring.Keys), gossip.KeyID(d.ring.Keys[0])
}

func (d *ringDisk) keyring(c *Cluster) *gossip.Keyring {
	d.mu.Lock()
	start := d.ring
	d.mu.Unlock()
	if start.Version == 0 {
		start = gossip.Ring{Keys: [][]byte{c.gossip}}
	}
	keys, err := gossip.NewKeyring(start, func(r gossip.Ring) error {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.ring = r
		return nil
	})
	if err != nil {
		c.T.Fatal(err)
	}
	return keys
}

// follow installs the rings of the replicated state and stores the known control nodes
// until ctx ends, like the daemons.
func (d *ringDisk) follow(ctx context.Context, c *Cluster, h *memnet.Host, keys *gossip.Keyring, members *gossip.Members) {
	d.mu.Lock()
	known := slices.Clone(d.controls)
	d.mu.Unlock()
	watch := &node.RingWatch{Keys: keys, Known: known, Controls: func() []string { return controlsIn(members) }, Dial: dialer(h), Log: c.logger(h.Name())}
	var watching sync.WaitGroup
	watching.Go(func() { _ = watch.Run(ctx) })
	defer watching.Wait()
	for {
		changed := members.ControlsChanged()
		if now := controlsIn(members); len(now) > 0 {
			d.mu.Lock()
			d.controls = now
			d.mu.Unlock()
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// controlsIn returns the gRPC addresses of the control nodes that gossip knows.
func controlsIn(members *gossip.Members) (addrs []string) {
	for _, m := range members.Controls() {
		addrs = append(addrs, m.RPCAddr)
	}
	return addrs
}

// RotateGossipKey asks a control node to start a rotation.
func (n *Control) RotateGossipKey() error {
	return n.server.Rotator.Rotate(context.Background(), "test")
}

// Rotating returns the current step of a rotation, according to this node.
func (n *Control) Rotating() string { return n.server.Health.Info().GossipKey.Step }

// Gossips returns the number of members that the node's gossip knows.
func (n *Control) Gossips() int { return len(n.server.Members.Snapshot()) }

// Members returns the gossip of the node's last process.
func (n *Control) Members() *gossip.Members { return n.server.Members }

// Members is like Control.Members.
func (a *Agent) Members() *gossip.Members { return a.members }

// Secret returns the key with which the node encrypts gossip.
func (n *Control) Secret() []byte {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	return n.disk.ring.Keys[0]
}

// Outsider starts a member that uses the cluster's original gossip key and has no
// certificate. The result returns how many members it sees, including itself.
func (c *Cluster) Outsider(name string) (shows func() int) {
	keys := (&ringDisk{}).keyring(c)
	cfg := c.gossipConfig(c.Net.Host(name), keys)
	cfg.Self = gossip.Member{ID: name, Role: "agent", Zone: "a", Version: "test"}
	members := gossip.New(cfg)
	c.running.Go(func() { _ = members.Run(c.ctx) })
	return func() int { return len(members.Snapshot()) }
}

// Ring returns the version and the number of keys of the ring on the node's disk, and the
// id of the key that encrypts.
func (n *Control) Ring() (version uint64, keys int, encrypts string) { return n.disk.told() }

// Ring is like Control.Ring.
func (a *Agent) Ring() (version uint64, keys int, encrypts string) { return a.disk.told() }
