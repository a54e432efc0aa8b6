// Package replica is a small interface to hashicorp/raft: propose a command, read a state
// that includes everything acknowledged, and watch who leads in which term. Only it and
// its package storage import raft. It owns the log and the snapshots on disk, replaces them if
// they are damaged, and stops the process if that disk fails.
//
// It does not interpret commands and outcomes. It passes the log's entries to package
// state, in order and from one goroutine.
package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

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

// Node is one member of the Raft cluster. It starts and stops the parts of this package,
// and passes requests on to them. All methods but Run may be called concurrently. Before
// Ready they behave as on a node that does not lead.
type Node struct {
	cfg      Config
	gate     *gate
	proposer *proposer
	calls    calls
	files    files
	// up is set when Raft has started, and stays set after Run has returned.
	up atomic.Pointer[running]

	provisional atomic.Bool // see Provisional

	applied signal // fires after each entry is applied
	lead    signal // fires when this node's leadership may have changed
	leader  signal // fires when the known leader may have changed

	ready    chan struct{}
	started  chan struct{} // closes when Raft runs
	stopped  chan struct{} // closes when no more proposals will be answered
	failOnce sync.Once
	failed   chan error // receives the first fatal error
}

// New returns a node. It does no I/O; Run checks cfg.
func New(cfg Config) *Node {
	n := &Node{
		cfg:     cfg.withDefaults(),
		gate:    &gate{StreamLayer: cfg.Stream, store: cfg.Store, log: cfg.Logger},
		ready:   make(chan struct{}),
		started: make(chan struct{}),
		stopped: make(chan struct{}),
		files:   files{admitted: make(chan state.IncarnationID, 1)},
		failed:  make(chan error, 1),
	}
	n.proposer = newProposer(cfg.Store, cfg.Compose, cfg.Metrics, n.stopped)
	return n
}

// Ready closes when the log is open and Raft runs, or when the node has found Damage.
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
	defer close(n.stopped)
	ready := sync.OnceFunc(func() { close(n.ready) })
	stores, admission, err := n.openStores(ctx, ready)
	if err != nil {
		_ = n.cfg.Stream.Close() // the error of the stores is more important
		if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
			err = nil
		}
		return errors.Join(err, n.files.close())
	}
	log := newParallelLog(&guardedLog{LogStore: stores.Log, metrics: n.cfg.Metrics, fail: n.fail}, n.leadsVoters, n.fail)
	if stores.Log = log; n.cfg.Stores == nil {
		stores.Log, _ = raft.NewLogCache(cachedEntries, log) // It fails only without a capacity.
	}
	stores.Log = &snapshotLog{LogStore: stores.Log, snapshots: stores.Snapshots}
	up, err := n.start(stores, log, admission)
	if err != nil {
		return errors.Join(err, n.files.close())
	}
	ready()
	var writer sync.WaitGroup
	writing, stopWriting := context.WithCancel(context.WithoutCancel(ctx)) // The writer outlives Raft.
	defer stopWriting()
	writer.Go(func() { log.run(writing) })
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var loops sync.WaitGroup
	loops.Go(func() { n.watchLeadership(ctx, up.raft) })
	loops.Go(func() { n.proposer.run(ctx, up.raft, n.calls.pending.Go) })
	loops.Go(func() { watchDisk(ctx, &n.cfg, n.files.syncLength, n.fail) })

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
	stopWriting()
	writer.Wait()
	return errors.Join(err, n.files.close())
}

// openStores returns Config.Stores, or the result of files.open.
func (n *Node) openStores(ctx context.Context, waiting func()) (*Stores, *state.IncarnationID, error) {
	if n.cfg.Stores != nil {
		return new(*n.cfg.Stores), nil, nil
	}
	return n.files.open(ctx, &n.cfg, n.fail, waiting)
}

// leadsVoters reports whether this node is the leader and other nodes have a vote.
func (n *Node) leadsVoters() bool {
	up := n.up.Load()
	return up != nil && up.raft.State() == raft.Leader &&
		slices.ContainsFunc(up.servers(), func(s raft.Server) bool { return s.Suffrage == raft.Voter && s.ID != up.self })
}

// start starts Raft on the stores, which write their entries through log. admission is set if
// the leader has admitted this node already.
func (n *Node) start(stores *Stores, log *parallelLog, admission *state.IncarnationID) (*running, error) {
	logger := newHCLogger(n.cfg.Logger)
	up := &running{self: raft.ServerID(n.cfg.ID), started: time.Now(), turn: make(chan struct{}, 1)}
	up.transport = newTransport(n.gate, n.cfg.Timing, logger, func(term uint64) bool {
		up := n.up.Load()
		return up != nil && up.leads(term)
	}, func(term uint64) bool {
		up := n.up.Load()
		return up != nil && up.raft.State() == raft.Follower && up.raft.CurrentTerm() == term
	})
	up.transport.awaitDisk = log.awaitDisk
	machine := &fsm{store: n.cfg.Store, gate: n.gate, transport: up.transport, changed: &n.applied, applied: n.cfg.Applied,
		marked: n.cfg.Marked, restored: n.cfg.Restored, fail: n.fail}
	err := errors.Join(stores.dropOutdatedLog(n.cfg.Logger), n.gate.loadIncarnation(stores.Stable))
	if err == nil {
		up.raft, err = raft.NewRaft(n.cfg.forRaft(logger), machine, stores.Log, stores.Stable, stores.Snapshots, up.transport)
	}
	if err != nil {
		up.transport.closeAll()
		return nil, fmt.Errorf("start raft on %s: %w", n.cfg.ID, err)
	}
	if err := n.loadProvisional(stores.Stable); err != nil {
		n.stop(up)
		return nil, err
	}
	if !up.hasState() {
		n.gate.stored.Store(nil) // the node may have been admitted once, but it never received state
	}
	if admission != nil {
		if err := n.gate.admit(*admission); err != nil {
			n.stop(up)
			return nil, err
		}
	}
	if !n.cfg.Closed || up.hasState() {
		n.gate.open.Store(true)
	}
	n.up.Store(up)
	close(n.started)
	return up, nil
}

// stop shuts Raft down once its answers have arrived. Both steps are limited in time,
// because the process may be ending due to a hanging disk.
func (n *Node) stop(up *running) {
	if !within(stopWithin, n.calls.closeAndWait) {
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
	answer := make(chan error, 1)
	if up == nil || !n.calls.start(func() { answer <- f(up) }) {
		return ErrNotLeader
	}
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// calls tracks the goroutines that wait for an answer from Raft. After a shutdown Raft leaves
// some requests unanswered, so the node shuts it down only when these goroutines are done.
type calls struct {
	pending sync.WaitGroup
	mu      sync.Mutex
	closed  bool
}

// start runs f in a goroutine. After closeAndWait it returns false instead.
func (c *calls) start(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.pending.Go(f)
	}
	return !c.closed
}

func (c *calls) closeAndWait() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.pending.Wait()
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
