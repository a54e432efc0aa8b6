package peer

import (
	"context"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/gossip"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// Directory knows the control nodes and their addresses. It remembers every control node that
// gossip has shown: gossip drops a node that is silent for some seconds, but Raft may still reach
// that node. Its methods may be called concurrently.
type Directory struct {
	self   string
	raft   *replica.Node
	gossip *gossip.Members

	mu   sync.Mutex
	byID map[string]gossip.Member // replaced and never changed, so that callers may keep it
}

// NewDirectory returns the Directory of the control node with the ID self.
func NewDirectory(self string, raft *replica.Node, members *gossip.Members) *Directory {
	return &Directory{self: self, raft: raft, gossip: members}
}

// Run records the control nodes in gossip until ctx ends.
func (d *Directory) Run(ctx context.Context) error {
	for {
		changed := d.gossip.ControlsChanged()
		d.forgetRemoved(d.Controls())
		if err := wait.Signal(ctx, changed); err != nil {
			return err
		}
	}
}

// Controls returns all known control nodes by ID. The caller must not change the map.
func (d *Directory) Controls() map[string]gossip.Member { return d.note(d.gossip.Controls()) }

// Leader returns the leader's ID, which Raft knows, and its gRPC address, which gossip knows.
func (d *Directory) Leader() (id, addr string) {
	if id, _ = d.raft.Leader(); id == "" {
		return "", ""
	}
	return id, d.Controls()[id].RPCAddr
}

// AliveWithin is how recently a control node must have answered the leader to count as alive.
const AliveWithin = 3 * time.Second

// Alive reports whether a control node has answered recently. Only the leader knows.
func (d *Directory) Alive(id string) bool {
	if id == d.self {
		return true
	}
	contact, ok := d.raft.Contact(id)
	return ok && contact.Heard < AliveWithin
}

// fewLost is how many lost agents GossipAddrs returns.
const fewLost = 3

// GossipAddrs returns the gossip addresses of all known control nodes and of the agents in sn.
// With them the two sides of a network partition find each other again. Of the lost agents it
// chooses a few at random, so that they do not hide the ones that would answer.
func (d *Directory) GossipAddrs(sn *state.Snapshot) (addrs []string) {
	for _, m := range d.note(nil) {
		if m.GossipAddr != "" {
			addrs = append(addrs, m.GossipAddr)
		}
	}
	var lost []string
	for n := range sn.Nodes() {
		switch {
		case n.GossipAddr == "" || n.Status == task.Left:
		case n.Status == task.Lost:
			lost = append(lost, n.GossipAddr)
		default:
			addrs = append(addrs, n.GossipAddr)
		}
	}
	rand.Shuffle(len(lost), func(i, j int) { lost[i], lost[j] = lost[j], lost[i] })
	return append(addrs, lost[:min(len(lost), fewLost)]...)
}

// note adds the given control nodes and returns all known ones.
func (d *Directory) note(members []gossip.Member) map[string]gossip.Member {
	d.mu.Lock()
	defer d.mu.Unlock()
	cloned := false
	for _, m := range members {
		if d.byID[m.ID] == m {
			continue
		}
		if !cloned {
			next := make(map[string]gossip.Member, len(d.byID)+1)
			maps.Copy(next, d.byID)
			d.byID, cloned = next, true
		}
		d.byID[m.ID] = m
	}
	return d.byID
}

// Forget removes a node that has left for good.
func (d *Directory) Forget(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := maps.Clone(d.byID)
	delete(next, id)
	d.byID = next
}

// forgetRemoved removes the nodes that are neither in gossip nor in Raft's configuration.
func (d *Directory) forgetRemoved(known map[string]gossip.Member) {
	voters := d.raft.Voters()
	if len(voters) == 0 {
		return
	}
	present := make(map[string]bool)
	for _, v := range voters {
		present[v.ID] = true
	}
	for _, m := range d.gossip.Controls() {
		present[m.ID] = true
	}
	for id := range known {
		if !present[id] {
			d.Forget(id)
		}
	}
}
