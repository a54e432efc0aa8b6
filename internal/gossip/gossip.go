// Package gossip finds the other members of the cluster, their zones and addresses.
//
// It is the only package that imports hashicorp/memberlist. Its information is a hint: a
// listed member may have been dead for seconds, and a running one may be missing during a
// partition. Members use it to find each other and operators to see the cluster, but no
// decision that must be correct depends on it. Control nodes list all members, and agents
// only the control nodes.
//
// Agents still probe each other, and pass all news on. A report that a member is dead is checked by calling the member
// (calls.go). Control nodes look for missing members at the addresses with which the agents have registered (join.go).
package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/armon/go-metrics"
	"github.com/hashicorp/memberlist"

	"ecs/internal/version"
	"ecs/internal/wait"
)

// Transport carries gossip. The default is memberlist's own over UDP and TCP.
type Transport = memberlist.Transport

// KeySize is the size of a gossip key in bytes.
const KeySize = 32

const (
	// reclaimAfter is the time after which a dead member may return with another address.
	reclaimAfter = 30 * time.Second
	leaveWithin  = 2 * time.Second
	// announceWithin is how long to wait until a change of this member has reached
	// another one. If it takes longer, periodic exchanges still spread it.
	announceWithin = 2 * time.Second
)

// Config is the configuration of a member.
type Config struct {
	Self Member
	Name string   // unique in the cluster; default: the node's id
	Keys *Keyring // the cluster's gossip keys; required
	// Label is the cluster's name. Packets of other clusters are dropped.
	Label string
	// BindAddr is the IP address and port to listen on; port 0 chooses a free one. It is
	// not used with Transport.
	BindAddr string
	// AdvertiseAddr is the IP address and port that others connect to. Default: the
	// address that the member listens on.
	AdvertiseAddr string
	Transport     Transport
	// Join are the addresses, host:port, of possible members of the cluster.
	Join []string
	// Rejoin returns further addresses that should be members; it is called regularly, with
	// the present control nodes. May be nil. After a partition of more than a few seconds, the two sides find each
	// other only if one knows an address of the other from Join or Rejoin.
	Rejoin func(ctx context.Context, controls []Member) []string
	// Fast shortens all timers, for clusters on one machine.
	Fast    bool
	Logger  *slog.Logger
	Metrics *metrics.Metrics // nil: none
}

// Members is one member's view of the cluster. Its methods are safe for concurrent use.
type Members struct {
	*view
	cfg   Config
	times timing
	ready chan struct{}

	staying  atomic.Pointer[memberlist.Memberlist] // nil before this member listens, and once it leaves
	namesake atomic.Pointer[Member]
	joiner   joiner
	// update tells Run to spread new metadata of this member.
	update chan struct{}
	// updated tells keepJoined that memberlist has the new metadata.
	updated chan struct{}
	// reported tells callAbsent that memberlist has reported a member dead.
	reported chan struct{}
	// conflicts receives nodes that use the name of another one.
	conflicts chan conflict
}

// New returns a member, which Run starts.
func New(cfg Config) *Members {
	cfg.Name = cmp.Or(cfg.Name, cfg.Self.ID)
	cfg.Self.LogVersion = version.Log
	return &Members{view: newView(cfg.Name, cfg.Self), cfg: cfg, times: timingOf(cfg.Fast), ready: make(chan struct{}),
		update: make(chan struct{}, 1), updated: make(chan struct{}, 1), reported: make(chan struct{}, 1), conflicts: make(chan conflict, 1)}
}

// Run joins the cluster and gossips until ctx ends, then leaves. It returns an error only
// if it can't start: no address, no key, or too large metadata. If no other member can be
// found it keeps trying. It may be called only once.
func (m *Members) Run(ctx context.Context) error {
	if err := m.validate(); err != nil {
		if m.cfg.Transport != nil {
			err = errors.Join(err, m.cfg.Transport.Shutdown())
		}
		return fmt.Errorf("gossip: %w", err)
	}
	// Connections end with ctx. Leaving sends only packets.
	network, err := m.openNetwork(ctx)
	if err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	list, err := memberlist.Create(m.config(network))
	if err != nil {
		return errors.Join(fmt.Errorf("gossip: start on %s: %w", m.cfg.BindAddr, err), network.Shutdown())
	}
	// memberlist holds its lock while it reports a member to the view, so it must not be called under the view's lock.
	addr := addrOf(list.LocalNode())
	_, _ = m.changeSelf(func(self *Member) { self.GossipAddr = addr }) // the address is not encoded
	m.staying.Store(list)
	m.joiner.open(list, network)
	close(m.ready)

	var loops sync.WaitGroup
	loops.Go(func() { m.keepJoined(ctx, list, network) })
	loops.Go(func() { m.announce(ctx, list) })
	loops.Go(func() { m.reportConflicts(ctx) })
	loops.Go(func() { m.callAbsent(ctx) })
	<-ctx.Done()
	m.staying.Store(nil)
	loops.Wait()

	if err := list.Leave(leaveWithin); err != nil {
		m.cfg.Logger.Info("could not announce that this node leaves gossip", "err", err)
	}
	if err := list.Shutdown(); err != nil {
		return fmt.Errorf("gossip: shut down: %w", err)
	}
	return nil
}

func (m *Members) validate() error {
	if m.cfg.Keys == nil {
		return errors.New("a gossip key is required: gossip is always encrypted")
	}
	if m.cfg.Name == "" {
		return errors.New("a name is required")
	}
	if len(m.cfg.Label) > memberlist.LabelMaxSize {
		return fmt.Errorf("the cluster's name has %d bytes, at most %d are allowed", len(m.cfg.Label), memberlist.LabelMaxSize)
	}
	_, err := encode(m.Self())
	return err
}

func (m *Members) config(network *network) *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	// Slower gossip is good enough here, and every tick wakes an idle process.
	c.GossipInterval = 500 * time.Millisecond
	if m.cfg.Fast {
		c = memberlist.DefaultLocalConfig()
		c.SuspicionMult = 4 // a local cluster may still have busy cores
	}
	c.TCPTimeout = m.times.dial
	c.Name, c.Keyring, c.Label = m.cfg.Name, m.cfg.Keys.list, m.cfg.Label
	c.DeadNodeReclaimTime = reclaimAfter
	c.Delegate, c.Events, c.Conflict = delegate{m}, events{m}, conflicts{m}
	c.Logger = stdLogger(m.cfg.Logger)
	c.Transport = network
	c.AdvertiseAddr, c.AdvertisePort = network.advertiseIP, network.advertisePort
	return c
}

// announce spreads changes of this member.
func (m *Members) announce(ctx context.Context, list *memberlist.Memberlist) {
	for {
		select {
		case <-m.update:
			if err := list.UpdateNode(announceWithin); err != nil {
				m.cfg.Logger.Debug("no member has confirmed a gossip change yet", "err", err)
			}
			wait.Notify(m.updated)
		case <-ctx.Done():
			return
		}
	}
}

// Ready is closed once this member listens.
func (m *Members) Ready() <-chan struct{} { return m.ready }

// Addr returns the address of this member's gossip, or "" before Ready.
func (m *Members) Addr() string { return m.Self().GossipAddr }

// Namesake returns the last process that was seen with this member's name at another address.
// Snapshot never lists it, and it may have ended since.
func (m *Members) Namesake() (Member, bool) {
	if other := m.namesake.Load(); other != nil {
		return *other, other.ID != ""
	}
	return Member{}, false
}

// Update changes this member's metadata and spreads it. Every member passes a change on a dozen
// times, so the metadata must not follow anything as frequent as tasks. A call that changes nothing
// sends nothing. A change that does not fit into a gossip packet is logged and dropped.
func (m *Members) Update(change func(*Member)) {
	changed, err := m.changeSelf(func(self *Member) {
		addr := self.GossipAddr
		change(self)
		self.GossipAddr = addr
	})
	if err != nil {
		m.cfg.Logger.Error("can't change the gossip metadata", "err", err)
	}
	if changed {
		wait.Notify(m.update) // a pending update will include this change
	}
}

// meta returns this member's encoded metadata.
func (m *Members) meta() []byte {
	meta, _ := encode(m.Self()) // Update and validate refuse metadata that can't be encoded
	return meta
}
