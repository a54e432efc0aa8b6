// Package replica is a small interface to hashicorp/raft: propose a command, read a state
// that includes everything acknowledged, and watch who leads in which term. It is the
// only package that imports raft. It owns the log and the snapshots on disk, and stops
// the process if that disk fails.
//
// It does not interpret commands and outcomes. It passes the log's entries to package
// state, in order and from one goroutine.
package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/armon/go-metrics"
	"github.com/hashicorp/raft"

	"ecs/control/state"
)

// The errors of a proposal. If Apply refuses a command, that is in the Outcome instead.
var (
	// ErrNotLeader means that this node does not lead, or could not accept the proposal
	// in time. Nothing was written: propose it again, or to another node.
	ErrNotLeader = errors.New("not the leader, nothing was written")
	// ErrUnknown means that the proposal may have been written, or may still be. It is
	// safe to propose it again, because commands are idempotent.
	ErrUnknown = errors.New("outcome unknown, it may have been written")
	// ErrTooBig means that the command is too large for a log entry. Nothing was written.
	ErrTooBig = errors.New("command is too large for a log entry")
)

// Config configures a Node. Zero values of the fields that DefaultConfig sets mean its
// defaults.
type Config struct {
	ID   string // must never change
	Addr string // what peers dial; must be the Stream's, or empty
	Dir  string // for log, snapshots and disk probe; created if missing, unused if Stores is set
	// Stream is the network for Raft's connections. Run closes it.
	Stream StreamLayer
	Stores *Stores      // nil: on disk in Dir
	Store  *state.Store // must be new: Run fills it from snapshot and log
	// Closed makes a node without state refuse all peers until it forms a cluster
	// (Bootstrap) or Admit is called. Otherwise a voter that has lost its disk could vote
	// against entries that it acknowledged before.
	Closed bool
	// Logger also gets Raft's own logs.
	Logger  *slog.Logger
	Metrics *metrics.Metrics

	Timing
	// SnapshotThreshold is the number of log entries after which a new snapshot is made.
	SnapshotThreshold uint64
	// TrailingLogs is how many entries are kept after a snapshot, so that a follower that
	// was disconnected for a while needs no snapshot. It must exceed what is written
	// while a snapshot is transferred, or a follower never catches up.
	TrailingLogs uint64

	// Compose, if set, may complete the commands of an entry before it is proposed: it
	// may set the node of a Submit. It is called from one goroutine, in the order of the
	// entries, and must not block. The function that it returns is called with the
	// outcomes once the entry is applied here, or with nil if the entry failed or its
	// result is unknown.
	Compose func(batch []state.Command) (settled func([]state.Outcome))

	// Applied, if set, is called after each entry of the log with the entry's term and
	// the state after it. It is called from one goroutine, in the order of the log, also
	// for entries that are applied again after a restart. It must not block.
	Applied func(term uint64, sn *state.Snapshot)

	// Fatal, if set, is called once, from any goroutine, when the node can't continue:
	// its disk hangs, is full, broken or read-only, or this version can't read the log.
	// It should exit the process: a leader whose disk hangs would stay leader without
	// answering requests. Run returns the same error, and abandons goroutines that hang
	// on the disk.
	Fatal func(error)

	// probe writes to the disk, for the watchdog; nil: to a file in Dir.
	probe func() error
}

// Timing has Raft's timeouts and intervals. See DefaultConfig for the values.
type Timing struct {
	// HeartbeatTimeout is how long a follower waits for a message of the leader before it
	// starts an election. The leader sends three heartbeats in that time.
	HeartbeatTimeout time.Duration
	// ElectionTimeout is how long an election may take before the next one begins. It
	// must be at least HeartbeatTimeout.
	ElectionTimeout time.Duration
	// LeaderLeaseTimeout is how long a leader stays leader without contact to a majority.
	// It must be at most HeartbeatTimeout.
	LeaderLeaseTimeout time.Duration
	// CommitTimeout is how long an idle leader waits before it sends the commit index to
	// its followers again. They normally receive it at once.
	CommitTimeout time.Duration
	// RPCTimeout limits dialing and each request to a peer. It is also the longest time
	// until peers are in contact again after a network partition.
	RPCTimeout time.Duration
	// SnapshotInterval is the minimum time between two checks whether a snapshot is due;
	// the maximum is twice that.
	SnapshotInterval time.Duration
	// Stabilization is how long a node without a vote must have been healthy before it
	// may get one.
	Stabilization time.Duration
}

// DefaultConfig returns the settings for production.
//
// A follower detects a dead leader after one to three heartbeat timeouts. Its pre-vote
// succeeds only once the other survivor has detected it too. If that one has the newer
// log, another election timeout passes. Over a thousand kills of the leader of three
// nodes, a new leader answered after 2.4 timeouts in the median, 4.2 in the 99th
// percentile, and 4.5 at worst. With 600 ms all of them are under 3 s. A shorter timeout
// would cause needless elections on an overloaded machine: with these values three
// processes under full write load kept their leader on two cores at a load of 17.
func DefaultConfig() Config {
	return Config{
		Timing: Timing{
			HeartbeatTimeout:   600 * time.Millisecond,
			ElectionTimeout:    600 * time.Millisecond,
			LeaderLeaseTimeout: 600 * time.Millisecond,
			CommitTimeout:      time.Second,
			RPCTimeout:         3 * time.Second,
			SnapshotInterval:   2 * time.Minute,
			Stabilization:      5 * time.Second,
		},
		SnapshotThreshold: 8192,
		TrailingLogs:      10240,
	}
}

// withDefaults returns c with the defaults for all fields that are zero.
func (c Config) withDefaults() Config {
	d := DefaultConfig()
	fill(&c.HeartbeatTimeout, d.HeartbeatTimeout)
	fill(&c.ElectionTimeout, max(d.ElectionTimeout, c.HeartbeatTimeout))
	fill(&c.LeaderLeaseTimeout, min(d.LeaderLeaseTimeout, c.HeartbeatTimeout))
	fill(&c.CommitTimeout, d.CommitTimeout)
	fill(&c.RPCTimeout, d.RPCTimeout)
	fill(&c.SnapshotInterval, d.SnapshotInterval)
	fill(&c.Stabilization, d.Stabilization)
	fill(&c.SnapshotThreshold, d.SnapshotThreshold)
	fill(&c.TrailingLogs, d.TrailingLogs)
	return c
}

func fill[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

func (c *Config) validate() error {
	var errs []error
	need := func(ok bool, what string) {
		if !ok {
			errs = append(errs, errors.New(what))
		}
	}
	need(c.ID != "", "an ID is needed")
	need(c.Stream != nil, "a stream layer is needed")
	need(c.Store != nil, "a state store is needed")
	need(c.Logger != nil, "a logger is needed")
	need(c.Metrics != nil, "metrics are needed")
	need(c.Stores != nil || c.Dir != "", "a directory is needed")
	if c.Stream != nil && c.Addr != "" {
		need(c.Addr == c.Stream.Addr().String(), fmt.Sprintf("the address is %s but the stream's is %s", c.Addr, c.Stream.Addr()))
	}
	return errors.Join(errs...)
}

// Node is one member of the Raft cluster. All methods but Run may be called concurrently;
// before Ready they behave as on a node that does not lead.
type Node struct {
	cfg   Config
	ready chan struct{}
	// up is set at Ready, and stays set after Run has returned.
	up      atomic.Pointer[running]
	started time.Time
	// incarnation is known before the state is read from disk; nil on a node without state.
	incarnation atomic.Pointer[state.IncarnationID]

	proposals proposals
	applied   signal // fires after each entry applied
	lead      signal // fires when leadership may have changed
	leader    signal // fires when the known leader may have changed

	failOnce sync.Once
	failed   chan error // receives the first fatal error

	// futures counts calls into Raft that wait for an answer. Raft does not answer all of
	// them after a shutdown, so it is shut down only when they are done.
	futures struct {
		sync.Mutex
		sync.WaitGroup
		closed bool
	}
	stopped chan struct{} // closes when no more proposals will be answered
}

// running is Raft and the objects that belong to it.
type running struct {
	raft      *raft.Raft
	transport *transport
	gate      *gate
	stable    raft.StableStore
	turn      chan struct{} // a mutex with one slot, for Turn
	// established is the last term in which everything that earlier leaders committed is
	// known to be applied here.
	established atomic.Uint64
}

// New returns a node. It does no I/O; Run checks cfg.
func New(cfg Config) *Node {
	n := &Node{
		cfg:     cfg.withDefaults(),
		ready:   make(chan struct{}),
		failed:  make(chan error, 1),
		stopped: make(chan struct{}),
	}
	n.proposals.init()
	return n
}

// Ready closes when the log is open and Raft runs.
func (n *Node) Ready() <-chan struct{} { return n.ready }

// stopWithin is how long Run waits for answers of Raft before it shuts Raft down. A
// leader that has lost its followers steps down long before that.
const stopWithin = 5 * time.Second

// Run opens the stores and takes part in the cluster until ctx ends (it then returns nil)
// or a fatal error occurs. It closes the stream layer and the stores that it opened. It
// must be called only once.
func (n *Node) Run(ctx context.Context) error {
	if err := n.cfg.validate(); err != nil {
		return fmt.Errorf("run replica %q: %w", n.cfg.ID, err)
	}
	n.started = time.Now()
	defer close(n.stopped)
	stores, closeStores, err := n.openStores()
	if err != nil {
		_ = n.cfg.Stream.Close() // the error of the stores is more important
		return fmt.Errorf("open the log of %s: %w", n.cfg.ID, err)
	}
	up, err := n.start(stores)
	if err != nil {
		return errors.Join(err, closeStores())
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var loops sync.WaitGroup
	loops.Go(func() { n.watchLeadership(ctx, up.raft) })
	loops.Go(func() { n.runProposer(ctx, up.raft) })
	n.startWatchdog(ctx, &loops)

	select {
	case <-ctx.Done():
	case err = <-n.failed:
	}
	cancel()
	loops.Wait()
	n.stop(up)
	if errors.Is(err, errHung) {
		return err // closing the stores would hang too
	}
	return errors.Join(err, closeStores())
}

// start starts Raft on the stores.
func (n *Node) start(stores *Stores) (*running, error) {
	logger := newHCLogger(n.cfg.Logger)
	up := &running{turn: make(chan struct{}, 1)}
	up.gate = &gate{StreamLayer: n.cfg.Stream, node: n}
	up.transport = newTransport(up.gate, n.cfg.RPCTimeout, logger, func(term uint64) bool {
		up := n.up.Load()
		return up != nil && leads(up.raft, term)
	})
	up.transport.beat = n.cfg.HeartbeatTimeout / beatsPerTimeout
	err := errors.Join(n.dropOutdatedLog(stores), n.loadIncarnation(stores.Stable))
	if err == nil {
		up.raft, err = raft.NewRaft(n.raftConfig(logger), &fsm{node: n, transport: up.transport, gate: up.gate, stable: stores.Stable},
			stores.Log, stores.Stable, stores.Snapshots, up.transport)
	}
	if err != nil {
		up.transport.closeAll()
		return nil, fmt.Errorf("start raft on %s: %w", n.cfg.ID, err)
	}
	up.stable = stores.Stable
	if !up.hasState() {
		n.incarnation.Store(nil) // it was admitted once, but never received state
	}
	if !n.cfg.Closed || up.hasState() {
		up.gate.open.Store(true)
	}
	n.up.Store(up)
	close(n.ready)
	return up, nil
}

func (n *Node) raftConfig(logger *hcLogger) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(n.cfg.ID)
	c.HeartbeatTimeout = n.cfg.HeartbeatTimeout
	c.ElectionTimeout = n.cfg.ElectionTimeout
	c.LeaderLeaseTimeout = n.cfg.LeaderLeaseTimeout
	c.CommitTimeout = n.cfg.CommitTimeout
	c.SnapshotInterval = n.cfg.SnapshotInterval
	c.SnapshotThreshold = n.cfg.SnapshotThreshold
	c.TrailingLogs = n.cfg.TrailingLogs
	c.MaxAppendEntries = maxAppendEntries
	c.NoLegacyTelemetry = true
	c.Logger = logger
	return c
}

// maxAppendEntries limits the entries in one request to a follower. Together with the
// size of an entry that is 16 MiB, which can be sent within RPCTimeout.
const maxAppendEntries = 32

// stop shuts Raft down once its answers have arrived. Both steps are limited in time,
// because the process may be ending due to a hanging disk.
func (n *Node) stop(up *running) {
	n.futures.Lock()
	n.futures.closed = true
	n.futures.Unlock()
	if !within(stopWithin, n.futures.Wait) {
		n.cfg.Logger.Warn("some requests to raft are unanswered; shutting raft down anyway")
	}
	down := up.raft.Shutdown()
	// Close the connections first: otherwise Raft waits until pending requests time out.
	up.transport.closeAll()
	if !within(stopWithin, func() { _ = down.Error() }) { // it never returns an error
		n.cfg.Logger.Warn("raft does not shut down in time; continuing without waiting")
	}
	n.lead.fire()
	n.leader.fire()
}

// within reports whether f returns in time. If not, f continues in its goroutine.
func within(d time.Duration, f func()) bool {
	done := make(chan struct{})
	go func() { defer close(done); f() }()
	late := time.NewTimer(d)
	defer late.Stop()
	select {
	case <-done:
		return true
	case <-late.C:
		return false
	}
}

// fail stops the node. Only the first error is reported.
func (n *Node) fail(err error) {
	n.failOnce.Do(func() {
		n.cfg.Logger.Error("this control node can't continue", "err", err)
		n.failed <- err
		if n.cfg.Fatal != nil {
			n.cfg.Fatal(err)
		}
	})
}

// call runs f, which waits for Raft, and returns its error, or that of ctx if it ends
// first.
func (n *Node) call(ctx context.Context, f func(*running) error) error {
	up := n.up.Load()
	n.futures.Lock()
	if up == nil || n.futures.closed {
		n.futures.Unlock()
		return ErrNotLeader
	}
	n.futures.Add(1)
	n.futures.Unlock()
	answer := make(chan error, 1)
	go func() {
		defer n.futures.Done()
		answer <- f(up)
	}()
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// signal notifies all waiting goroutines of a change.
type signal struct {
	mu sync.Mutex
	ch chan struct{}
}

// wait returns a channel that closes at the next fire. Call it before reading the state
// that may change.
func (s *signal) wait() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch == nil {
		s.ch = make(chan struct{})
	}
	return s.ch
}

func (s *signal) fire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch != nil {
		close(s.ch)
		s.ch = nil
	}
}
