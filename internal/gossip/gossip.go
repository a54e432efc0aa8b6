// Package gossip finds the other members of the cluster, their zones and addresses.
//
// It is the only package that imports hashicorp/memberlist. Its information is a hint: a
// listed member may have been dead for seconds, and a running one may be missing during a
// partition. Members use it to find each other and operators to see the cluster, but no
// decision that must be correct depends on it.
package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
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
	// the present members. May be nil. After a partition of more than a few seconds, the two sides find each
	// other only if one knows an address of the other from Join or Rejoin.
	Rejoin func(ctx context.Context, members []Member) []string
	// Fast shortens all timers, for clusters on one machine.
	Fast    bool
	Logger  *slog.Logger
	Metrics *metrics.Metrics // nil: none
}

// Members is one member's view of the cluster. Its methods are safe for concurrent use.
type Members struct {
	cfg   Config
	times timing
	ready chan struct{}

	mu struct {
		sync.Mutex
		self     Member
		members  map[string]Member // by memberlist name
		changed  chan struct{}
		namesake Member
	}
	joiner joiner
	// update tells Run to spread new metadata of this member.
	update chan struct{}
	// conflicts receives nodes that use the name of another one.
	conflicts chan conflict
}

// New returns a member, which Run starts.
func New(cfg Config) *Members {
	if cfg.Name == "" {
		cfg.Name = cfg.Self.ID
	}
	cfg.Self.LogVersion = version.Log
	m := &Members{cfg: cfg, times: timingOf(cfg.Fast), ready: make(chan struct{}),
		update: make(chan struct{}, 1), conflicts: make(chan conflict, 1)}
	m.mu.self = cfg.Self
	m.mu.members = map[string]Member{cfg.Name: cfg.Self}
	m.mu.changed = make(chan struct{})
	return m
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
	m.noteAddr(addrOf(list.LocalNode()))
	m.joiner.open(list, network)
	close(m.ready)

	var loops sync.WaitGroup
	loops.Go(func() { m.keepJoined(ctx, list, network) })
	loops.Go(func() { m.announce(ctx, list) })
	loops.Go(func() { m.reportConflicts(ctx) })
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
		case <-ctx.Done():
			return
		}
	}
}

// Ready is closed once this member listens.
func (m *Members) Ready() <-chan struct{} { return m.ready }

// Addr returns the address of this member's gossip, or "" before Ready.
func (m *Members) Addr() string { return m.Self().GossipAddr }

// Self returns this member's own metadata.
func (m *Members) Self() Member {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.self
}

// Snapshot returns the members that this one believes to be alive, including itself,
// sorted by id.
func (m *Members) Snapshot() []Member {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := make([]Member, 0, len(m.mu.members))
	for _, member := range m.mu.members {
		all = append(all, member)
	}
	slices.SortFunc(all, func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
	return all
}

// Namesake returns the last process that was seen with this member's name at another address.
// Snapshot never lists it, and it may have ended since.
func (m *Members) Namesake() (Member, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.namesake, m.mu.namesake.ID != ""
}

// Changed returns a channel that is closed at the next change of Snapshot.
func (m *Members) Changed() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.changed
}

// Update changes this member's metadata and spreads it. A change that does not fit into a
// gossip packet is logged and dropped.
func (m *Members) Update(change func(*Member)) {
	m.mu.Lock()
	next := m.mu.self
	change(&next)
	next.GossipAddr = m.mu.self.GossipAddr
	_, err := encode(next)
	if err == nil && next != m.mu.self {
		m.mu.self = next
		m.mu.members[m.cfg.Name] = next
		m.pokeLocked()
	}
	m.mu.Unlock()
	if err != nil {
		m.cfg.Logger.Error("can't change the gossip metadata", "err", err)
		return
	}
	wait.Notify(m.update) // a pending update will include this change
}

func (m *Members) noteAddr(addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.self.GossipAddr = addr
	m.mu.members[m.cfg.Name] = m.mu.self
	m.pokeLocked()
}

// set stores the metadata of another member.
func (m *Members) set(name string, member Member) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if name == m.cfg.Name {
		return // our own metadata is newer than what others return
	}
	if old, known := m.mu.members[name]; known && old == member {
		return
	}
	m.mu.members[name] = member
	m.pokeLocked()
}

func (m *Members) drop(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, known := m.mu.members[name]; !known || name == m.cfg.Name {
		return // this member: it is obviously alive
	}
	delete(m.mu.members, name)
	m.pokeLocked()
}

func (m *Members) pokeLocked() {
	close(m.mu.changed)
	m.mu.changed = make(chan struct{})
}
