// Package agent runs attempts on one node.
//
// An Agent keeps a session with the cluster's leader, runs the attempts that the leader
// assigns, and reports their results. An attempt never outlives its lease: the agent ends
// it by contact plus the lease minus task.FenceAhead, where contact is when it sent the
// last heartbeat that the leader has answered.
//
// These goroutines run:
//
//	session       connects to control nodes and finds the leader
//	  leaderStream  one stream to the leader: a receiver and the only sender
//	supervisor    manages the attempts; starts one runner for each
//	  runner      one container, from the image to the removal
//	lease         enforces deadlines, also without any other event
//	health        probes the engine and lists its images
//	diskWatch     ends programs that fill the disk
//	warm          starts containers in advance (package warm)
//	transfers     receives the output of agents that leave
//	prewarmer     handles prewarm requests and pulls their images
//	sweep         removes containers without an attempt
//
// If an agent is killed, its programs keep running, and the journal describes them. The
// agent's next process on the same boot adopts all attempts whose lease has not ended.
//
// The reporter keeps the newest status of each attempt until the leader has acknowledged
// it.
package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/armon/go-metrics"
	"google.golang.org/grpc"

	"ecs/agent/images"
	"ecs/agent/journal"
	"ecs/agent/runtime"
	"ecs/agent/spool"
	"ecs/agent/warm"
	"ecs/internal/task"
)

const (
	// DefaultGrace is how long running attempts may continue when the node leaves.
	DefaultGrace = 10 * time.Second
	// DefaultRemovals is how many containers are removed at the same time.
	DefaultRemovals = 4
	// DefaultWarmMemory is the default memory budget for warm containers, if there are
	// any, and MaxWarmCount their maximum number.
	DefaultWarmMemory = 128 << 20
	MaxWarmCount      = 256

	// The steps of leaving, after Grace, each have a time limit. With DefaultGrace they
	// finish before the unit's TimeoutStopSec. Ending a container may take killTimeout,
	// and is retried if it fails.
	endTimeout       = leaveGrace + killTimeout + 5*time.Second
	flushTimeout     = 5 * time.Second
	goodbyeTimeout   = 3 * time.Second
	removeAllTimeout = 30 * time.Second
)

// ErrKilled, as the cause of the end of Run's context, makes Run return at once, as if
// the process had been killed: it ends, removes and reports nothing.
var ErrKilled = errors.New("the agent was killed")

// Images provides images. It is implemented by *images.Images.
type Images interface {
	// Ensure makes sure that an image is present which the owner may use. Errors are
	// *runtime.Failure where the outcome is known. It ends with ctx.
	Ensure(context.Context, images.Request) (runtime.Image, error)
	// Present returns the images on the engine, which placement prefers.
	Present(context.Context) []string
}

// Config holds the settings of New. Fields without a default are required, unless they
// are marked as optional.
type Config struct {
	ID                  task.NodeID
	Name, Zone, Version string
	Capacity            task.Capacity     // see MeasureCapacity
	Attributes          map[string]string // optional
	OutputAddr          string            // host:port where this node's output is served
	Runtime             runtime.Runtime
	Images              Images
	Spool               *spool.Spool
	// OutputAge is how long the output of finished tasks is kept at most, even if their
	// retention is longer. Default: spool.MaxAge.
	OutputAge time.Duration
	// Controls returns the known gRPC addresses of control nodes, and a channel that is
	// closed when they may have changed.
	Controls func() (addrs []string, changed <-chan struct{})
	// Dial makes a connection with TLS and keepalive. It need not connect yet.
	Dial func(ctx context.Context, addr string) (*grpc.ClientConn, error)
	// DialAgent makes a connection with TLS to another agent's output port. Nil: this
	// node does not take over output of others.
	DialAgent func(addr string) (*grpc.ClientConn, error)
	// HandOver is how long other agents may take to fetch this node's output when it
	// leaves for good; see ErrForGood. Default DefaultHandOver; negative: not at all.
	HandOver time.Duration
	// Now is the clock of leases. It has to be CLOCK_BOOTTIME, which is never set and
	// continues while the machine is suspended.
	Now func() time.Duration
	// JournalDir is the directory of the journal, which the agent needs to adopt its
	// containers after a restart. Empty: it removes them instead.
	JournalDir string
	// FilesDir is a directory for the files that callers send for tasks until they are in their
	// containers. It is on the file system of the runtime's directory. Default: the system's
	// directory for temporary files.
	FilesDir string
	// BootID identifies the boot of the machine. Default: the kernel's id.
	BootID string
	// Removals is how many containers are removed at the same time. Default
	// DefaultRemovals. Agents that share an engine divide this number among them.
	Removals int
	// Unfit, optional, returns why the node can't take tasks now, or "". It is called for
	// every heartbeat and must not block.
	Unfit func() string
	// NotReady, optional, is called with the reason why the node can't register yet, and
	// with "" once it can. It must not block.
	NotReady func(why string)
	// Leave, optional, is called when the leader asks the node to leave. It has to end
	// Run's context, and must not block.
	Leave func()
	// GossipAddr, optional, returns this node's gossip address, by which others find it
	// again.
	GossipAddr func() string
	// WarmCount and WarmMemory are the budget for warm containers (package warm).
	// Default: none.
	WarmCount  int
	WarmMemory int64
	// Grace is how long running attempts may continue after the end of Run's context.
	// Default DefaultGrace; negative: not at all.
	Grace   time.Duration
	Log     *slog.Logger
	Metrics *metrics.Metrics
}

// Agent runs attempts on one node.
type Agent struct {
	cfg        Config
	lease      *lease
	reporter   *reporter
	health     *health
	warm       *warm.Pool
	prewarmer  *prewarmer
	supervisor *supervisor
	session    *session
	journal    *journal.Journal
	handover   *handover
	transfers  *transfers
	sweepNow   chan struct{} // one slot

	// Used by prepare:
	recovered bool
	unwanted  []journal.Record
}

// New makes an Agent. Run starts it.
func New(cfg Config) *Agent {
	if cfg.OutputAge == 0 {
		cfg.OutputAge = spool.MaxAge
	}
	if cfg.Grace == 0 {
		cfg.Grace = DefaultGrace
	}
	if cfg.HandOver == 0 {
		cfg.HandOver = DefaultHandOver
	}
	if cfg.Removals <= 0 {
		cfg.Removals = DefaultRemovals
	}
	cfg.Log = cfg.Log.With("node", cfg.ID)
	a := &Agent{cfg: cfg, lease: newLease(cfg.Now), reporter: newReporter(), sweepNow: make(chan struct{}, 1),
		journal: journal.New(cfg.JournalDir, cfg.Log)}
	a.lease.journal, a.lease.log = a.journal, cfg.Log
	a.warm = warm.New(warm.Config{Runtime: cfg.Runtime, Count: cfg.WarmCount, Memory: cfg.WarmMemory,
		Removals: cfg.Removals, Now: cfg.Now, Log: cfg.Log, Metrics: cfg.Metrics})
	a.lease.pool = a.warm
	a.prewarmer = newPrewarmer(cfg.Images, a.warm, cfg.Log)
	a.health = newHealth(&a.cfg, a.journal)
	a.health.removed = a.warm.Removed
	a.supervisor = newSupervisor(&services{node: cfg.ID, outputAddr: cfg.OutputAddr, filesDir: cfg.FilesDir, engine: cfg.Runtime,
		images: cfg.Images, warm: a.warm, spool: cfg.Spool, journal: a.journal, lease: a.lease, reporter: a.reporter, health: a.health,
		burst:    burst{memory: cfg.Capacity.Memory / putOffPart},
		removing: make(chan struct{}, cfg.Removals), collecting: make(chan struct{}, collectSlots), log: cfg.Log, metrics: cfg.Metrics}, a.sweepNow)
	a.session = newSession(&a.cfg, a.lease, a.supervisor, a.reporter, a.health)
	a.handover, a.transfers = newHandover(), newTransfers(&a.cfg)
	a.session.prewarmer, a.session.handover, a.session.transfers = a.prewarmer, a.handover, a.transfers
	return a
}

// Run takes part in the cluster until ctx ends, and then leaves in order: it accepts no
// new attempts, lets running ones continue for Grace, ends the rest without a report (the
// leader places them elsewhere; if only the files of an ended program are missing, its
// result is reported without them), sends its results, gives up the lease and removes its
// containers. With ErrForGood or a Hurry, other agents fetch this node's output before
// it gives up the lease. Each step has a time limit.
//
// The error lists what could not be ended or removed, or is ErrKilled.
func (a *Agent) Run(ctx context.Context) (err error) {
	defer func() {
		if failed := a.journal.Close(); failed != nil {
			err = errors.Join(err, fmt.Errorf("close the journal: %w", failed))
		}
	}()
	// The goroutines outlive ctx: they stop after leaving.
	life, stop := context.WithCancel(context.WithoutCancel(ctx))
	var loops sync.WaitGroup
	defer loops.Wait()
	defer stop()
	loops.Go(func() { a.supervisor.run(life) })
	loops.Go(func() { a.lease.watch(life) })
	loops.Go(func() { a.lease.saveChanges(life) })
	if !a.prepare(ctx) {
		return a.died(ctx)
	}
	loops.Go(func() { a.health.run(life) })
	loops.Go(func() { newDiskWatch(a.supervisor).run(life) })
	loops.Go(func() { a.warm.Run(life) })
	loops.Go(func() { a.prewarmer.run(life) })
	loops.Go(func() { a.transfers.run(life) })
	loops.Go(func() { a.sweep(life) })
	loops.Go(func() { a.measure(life) })

	online, hangUp := context.WithCancel(life)
	defer hangUp()
	offline := make(chan struct{})
	loops.Go(func() {
		defer close(offline)
		a.session.run(online)
	})
	<-ctx.Done()
	if err := a.died(ctx); err != nil {
		return err
	}
	p := pace{grace: a.cfg.Grace}
	if errors.Is(context.Cause(ctx), ErrForGood) {
		p.handOver = a.cfg.HandOver
	}
	if hurry := new(Preempt); errors.As(context.Cause(ctx), &hurry) {
		p = p.preempted(hurry.Within, time.Now())
	}
	if err := a.leave(life, p, hangUp, offline); err != nil {
		return fmt.Errorf("leave: %w", err)
	}
	return nil
}

// died stops all changes on disk if the end of ctx simulates the end of the process.
func (a *Agent) died(ctx context.Context) error {
	if !errors.Is(context.Cause(ctx), ErrKilled) {
		return nil
	}
	a.journal.Abandon()
	a.cfg.Spool.Abandon()
	return ErrKilled
}

// prepare waits until the engine works, adopts the attempts of an earlier process and
// removes all other containers: a Hello must name every attempt that runs on the node. It
// returns false if ctx ended before.
func (a *Agent) prepare(ctx context.Context) bool {
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		err := a.inspect(ctx)
		if ctx.Err() != nil && err != nil {
			return false
		}
		if a.cfg.NotReady != nil {
			a.cfg.NotReady(errorText(err))
		}
		if err == nil {
			return true
		}
		a.cfg.Log.Warn("not ready", "err", err)
		sleep(ctx, pause)
	}
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func (a *Agent) inspect(ctx context.Context) error {
	if err := a.recover(); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, firstProbeTimeout)
	defer cancel()
	engine, err := a.cfg.Runtime.Probe(limited)
	if err != nil {
		return fmt.Errorf("probe the engine: %w", err)
	}
	a.health.fit(engine)
	if err := a.reap(ctx); err != nil {
		return fmt.Errorf("remove containers of an earlier run: %w", err)
	}
	if err := a.discard(); err != nil {
		return err
	}
	a.cfg.Log.Info("container engine ready", "engine", engine.Description, "egress", engine.Egress)
	if !engine.Egress {
		a.cfg.Log.Warn("tasks on this node have no network, so v1 tasks run on other nodes", "why", engine.EgressWhy)
	}
	return nil
}

// leave ends attempts and containers and tells the leader.
func (a *Agent) leave(life context.Context, p pace, hangUp func(), offline <-chan struct{}) error {
	a.cfg.Log.Info("leaving", "grace", p.grace)
	a.health.leave()
	a.warm.Shut()
	a.transfers.leave()
	_ = a.supervisor.leave() // the supervisor stops only after life has ended
	graceful := a.within(life, p.grace, hasEnded)
	a.lease.stopResuming()
	if graceful != nil {
		_ = a.supervisor.endAllForLeaving(errLeaving)
	}
	ended := a.within(life, endTimeout, hasEnded)
	flushed := a.within(life, flushTimeout, isSettled)
	a.handOver(life, p.left(time.Now()))
	if ended == nil {
		// Goodbye tells the leader that all attempts have ended.
		close(a.session.farewell)
		farewell := time.NewTimer(goodbyeTimeout)
		defer farewell.Stop()
		select {
		case <-offline:
		case <-farewell.C:
			a.cfg.Log.Warn("could not say goodbye: there is no session with the leader")
		}
	} else {
		ended = fmt.Errorf("end every attempt: %w", ended)
	}
	hangUp()
	<-offline
	if flushed != nil {
		a.cfg.Log.Warn("results not acknowledged", "results", a.reporter.unacknowledged())
	}
	removed := a.emptied(life)
	if removed != nil {
		removed = fmt.Errorf("remove every container: %w", removed)
	}
	left := a.reap(life)
	if left != nil {
		left = fmt.Errorf("remove the last containers: %w", left)
	}
	return errors.Join(ended, removed, left)
}

// emptied waits until the containers of all attempts and all warm containers are removed.
func (a *Agent) emptied(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, removeAllTimeout)
	defer cancel()
	return errors.Join(a.supervisor.awaitAll(ctx, isFinished), a.warm.Emptied(ctx))
}

// within waits until cond holds for every attempt.
func (a *Agent) within(ctx context.Context, limit time.Duration, cond func(*attempt) bool) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return a.supervisor.awaitAll(ctx, cond)
}
