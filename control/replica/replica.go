package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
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
	raft     raftAccess
	failure  failure
	files    files

	provisional atomic.Bool // see Provisional

	applied signal // fires after each entry is applied

	ready   chan struct{}
	started chan struct{} // closes when Raft runs
	stopped chan struct{} // closes when no more proposals will be answered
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
	}
	n.raft.log = n.cfg.Logger
	n.failure = failure{log: n.cfg.Logger, fatal: n.cfg.Fatal, first: make(chan error, 1)}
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
	stores, admission, err := n.files.open(ctx, &n.cfg, n.failure.report, ready)
	if err != nil {
		_ = n.cfg.Stream.Close() // the error of the stores is more important
		if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
			err = nil
		}
		return errors.Join(err, n.files.close())
	}
	guarded := &guardedLog{LogStore: stores.Log, metrics: n.cfg.Metrics, fail: n.failure.report}
	log := newParallelLog(guarded, n.raft.leadsVoters, n.failure.report)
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
	loops.Go(func() { n.raft.watchLeadership(ctx, up.raft) })
	loops.Go(func() { n.proposer.run(ctx, up.raft, n.raft.calls.pending.Go) })
	loops.Go(func() { watchDisk(ctx, &n.cfg, n.files.syncLength, n.failure.report) })

	select {
	case <-ctx.Done():
	case err = <-n.failure.first:
	}
	cancel()
	loops.Wait()
	n.raft.stop(up)
	if errors.Is(err, errHung) {
		return err // closing the stores would hang too
	}
	stopWriting()
	writer.Wait()
	return errors.Join(err, n.files.close())
}

// start starts Raft on the stores, which write their entries through log. admission is set if
// the leader has admitted this node already.
func (n *Node) start(stores *Stores, log *parallelLog, admission *state.IncarnationID) (*running, error) {
	logger := newHCLogger(n.cfg.Logger)
	up := &running{self: raft.ServerID(n.cfg.ID), started: time.Now(), turn: make(chan struct{}, 1)}
	up.transport = newTransport(up.self, n.gate, n.cfg.Timing, logger, func(term uint64) bool {
		up := n.raft.up.Load()
		return up != nil && up.leads(term)
	}, func(term uint64) bool {
		up := n.raft.up.Load()
		return up != nil && up.raft.State() == raft.Follower && up.raft.CurrentTerm() == term
	})
	up.transport.addresses.announced = n.cfg.Announced
	up.transport.awaitDisk = log.awaitDisk
	machine := &fsm{store: n.cfg.Store, gate: n.gate, transport: up.transport, changed: &n.applied, applied: n.cfg.Applied,
		marked: n.cfg.Marked, restored: n.cfg.Restored, history: n.cfg.History, fail: n.failure.report}
	err := errors.Join(stores.dropOutdatedLog(n.cfg.Logger), n.gate.loadIncarnation(stores.Stable))
	if err == nil && n.cfg.Unapplied != nil {
		n.cfg.Unapplied(stores.afterSnapshot)
	}
	if err == nil {
		up.raft, err = raft.NewRaft(n.cfg.forRaft(logger), machine, stores.Log, stores.Stable, stores.Snapshots, up.transport)
	}
	if err != nil {
		up.transport.closeAll()
		return nil, fmt.Errorf("start raft on %s: %w", n.cfg.ID, err)
	}
	if err := n.loadProvisional(stores.Stable); err != nil {
		n.raft.stop(up)
		return nil, err
	}
	if !up.hasState() {
		n.gate.stored.Store(nil) // the node may have been admitted once, but it never received state
	}
	if admission != nil {
		if err := n.gate.admit(*admission); err != nil {
			n.raft.stop(up)
			return nil, err
		}
	}
	if !n.cfg.Closed || up.hasState() {
		n.gate.open.Store(true)
	}
	n.raft.up.Store(up)
	close(n.started)
	return up, nil
}

// failure lets any part of a node stop it with a fatal error.
type failure struct {
	log   *slog.Logger
	fatal func(error) // Config.Fatal
	once  sync.Once
	first chan error // Run receives the error from it
}

// report stops the node. All errors but the first are ignored.
func (f *failure) report(err error) {
	f.once.Do(func() {
		f.log.Error("this control node can't continue", "err", err)
		f.first <- err
		if f.fatal != nil {
			f.fatal(err)
		}
	})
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
