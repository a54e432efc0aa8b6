// Package agent runs attempts on one node. It wires the parts below it together, starts the node
// and makes it leave, and supervises the attempts.
//
// An Agent keeps a session with the cluster's leader (package session), runs each attempt that the
// leader assigns (package runner), and reports the results. An attempt never outlives its lease
// (package lease).
//
// If an agent is killed, its programs keep running, and the journal describes them. The agent's
// next process on the same boot adopts all attempts whose lease has not ended.
//
// An attempt is in the journal before its program starts. An agent that restarts within its own lease therefore knows
// every running program, so it resumes its session at once and removes the other containers in the background. If that
// lease has ended or the journal is damaged, an unknown program might still run, so the agent ends the other containers
// before it registers again. It keeps the attempts whose longer leases have not ended.
package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/armon/go-metrics"
	"google.golang.org/grpc"

	"ecs/agent/disk"
	"ecs/agent/handover"
	"ecs/agent/health"
	"ecs/agent/images"
	"ecs/agent/journal"
	"ecs/agent/lease"
	"ecs/agent/move"
	"ecs/agent/pressure"
	"ecs/agent/runner"
	"ecs/agent/runtime"
	"ecs/agent/session"
	"ecs/agent/spool"
	"ecs/agent/upload"
	"ecs/agent/warm"
	"ecs/internal/objectstore"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// DefaultGrace is how long running attempts may continue when the node leaves.
	DefaultGrace = 10 * time.Second
	// DefaultRemovals is how many containers are removed at the same time.
	DefaultRemovals = 4
	// DefaultWarmMemory is the default memory budget for warm containers, if there are
	// any, and MaxWarmCount their maximum number.
	DefaultWarmMemory = 128 << 20
	MaxWarmCount      = warm.MaxCount
	// DefaultHandOver is how long a node that leaves for good waits at most for other agents to
	// fetch its output.
	DefaultHandOver = 2 * time.Minute

	// firstProbeTimeout is long, because the engine may have to set up networks first.
	firstProbeTimeout = 30 * time.Second
)

// ErrKilled, as the cause of the end of Run's context, makes Run return at once, as if
// the process had been killed: it ends, removes and reports nothing.
var ErrKilled = errors.New("the agent was killed")

// Config holds the settings of New. Fields without a default are required, unless they
// are marked as optional.
type Config struct {
	ID                  task.NodeID
	Name, Zone, Version string
	Capacity            task.Capacity     // see health.MeasureCapacity
	Attributes          map[string]string // optional
	OutputAddr          string            // host:port where this node's output is served
	Runtime             runtime.Runtime
	Images              images.Provider
	Spool               *spool.Spool
	// ImageCache, optional, looks after the images that Images fetches.
	ImageCache *images.Images
	// Disk decides about the node's disks. The agent runs it. Default: a manager for the engine's disks and for that
	// of JournalDir.
	Disk *disk.Manager
	// OutputAge is how long the output of finished tasks is kept at most, even if their
	// retention is longer. Default: spool.MaxAge.
	OutputAge time.Duration
	// OpenStore returns the object store with the URL that the leader has named. It must not wait for
	// the network. Nil: this node keeps all results itself.
	OpenStore func(url string) (objectstore.Store, error)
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
	// FilesDir holds the files that callers send for tasks, until they are unpacked in their
	// containers. It has to be on the file system of the runtime's directory. Default: the system's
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
	// Preempted, optional, returns the notice that the machine is being switched off, or nil. An
	// agent that was only stopped calls it repeatedly while it leaves, because the notice can come
	// later than the signal. It then moves its sandboxes and its output as if the notice had come first.
	Preempted func() *Preempt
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
	journal    *journal.Journal
	lease      *lease.Lease
	health     *health.Monitor
	pressure   *pressure.Guard
	warm       *warm.Pool
	prewarmer  *warm.Prewarmer
	reporter   *session.Reporter
	uploads    *upload.Service
	runners    *runner.Factory
	supervisor *supervisor
	sender     *handover.Sender
	receiver   *handover.Receiver
	mover      *move.Mover
	session    *session.Session

	// prepare reads the journal only once, however often it retries.
	recovered bool
	unwanted  []journal.Record // attempts of an earlier process that were not adopted
}

// New makes an Agent. Run starts it.
func New(cfg Config) *Agent {
	cfg.OutputAge = cmp.Or(cfg.OutputAge, spool.MaxAge)
	cfg.Grace = cmp.Or(cfg.Grace, DefaultGrace)
	cfg.HandOver = cmp.Or(cfg.HandOver, DefaultHandOver)
	if cfg.Removals <= 0 {
		cfg.Removals = DefaultRemovals
	}
	cfg.Log = cfg.Log.With("node", cfg.ID)
	if cfg.Disk == nil {
		cfg.Disk = disk.New(disk.Config{DataDir: cfg.JournalDir, Log: cfg.Log})
	}
	a := &Agent{cfg: cfg, journal: journal.New(cfg.JournalDir, cfg.Log), reporter: session.NewReporter()}
	a.warm = warm.New(warm.Config{Runtime: cfg.Runtime, Count: cfg.WarmCount, Memory: cfg.WarmMemory, NodeMemory: cfg.Capacity.Memory,
		Removals: cfg.Removals, Now: cfg.Now, Log: cfg.Log, Metrics: cfg.Metrics})
	a.prewarmer = warm.NewPrewarmer(cfg.Images, a.warm, cfg.Log)
	a.lease = lease.New(cfg.Now, a.warm, a.journal, cfg.Log)
	a.health = health.New(health.Config{Runtime: cfg.Runtime, Images: cfg.Images, Journal: a.journal,
		Unfit: cfg.Unfit, Removed: a.warm.Removed, Log: cfg.Log})
	a.uploads = upload.New(cfg.OpenStore, cfg.Metrics)
	a.pressure = pressure.New(cfg.Capacity, cfg.Metrics)
	a.runners = runner.NewFactory(runner.Config{Node: cfg.ID, OutputAddr: cfg.OutputAddr, FilesDir: cfg.FilesDir, Pressure: a.pressure,
		Memory: cfg.Capacity.Memory, Removals: cfg.Removals, Runtime: cfg.Runtime, Images: cfg.Images, Warm: a.warm, Spool: cfg.Spool,
		Disk: cfg.Disk, Damage: cfg.ImageCache.Damage(), Uploads: a.uploads, Journal: a.journal, Lease: a.lease, Reporter: a.reporter, Health: a.health, Log: cfg.Log, Metrics: cfg.Metrics})
	a.supervisor = newSupervisor(a.runners, a.lease, a.reporter, a.journal, cfg.Spool, cfg.ImageCache.Damage(), cfg.Metrics)
	if cfg.ImageCache != nil {
		cfg.ImageCache.SetUsers(imageUsers{a.supervisor, a.warm})
	}
	a.sender, a.receiver = handover.NewSender(cfg.Spool, cfg.Log), handover.NewReceiver(cfg.Spool, cfg.DialAgent, cfg.Log)
	a.mover = &move.Mover{Leader: a.leader, Dial: cfg.Dial}
	var spoolFree func() int64
	if cfg.DialAgent != nil {
		spoolFree = cfg.Spool.Free
	}
	a.session = session.New(session.Config{Controls: cfg.Controls, Dial: cfg.Dial, Now: cfg.Now, Leave: cfg.Leave, Node: a.describe,
		SpoolFree: spoolFree, Attempts: a.supervisor, Reporter: a.reporter, Lease: a.lease, Health: a.health, Disk: cfg.Disk, Warm: a.warm,
		Prewarmer: a.prewarmer, Sender: a.sender, Receiver: a.receiver, Log: cfg.Log, Metrics: cfg.Metrics})
	return a
}

// Run takes part in the cluster until ctx ends, and then leaves cleanly: it accepts no
// new attempts, lets running ones continue for Grace, has its sandboxes moved, ends the rest without a report (the
// leader places them elsewhere; if only the files of an ended program are missing, its
// result is reported without them), sends its results, gives up the lease and removes its
// containers. With ErrForGood or a Preempt, other agents fetch this node's output before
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
	loops.Go(func() { a.lease.Watch(life) })
	loops.Go(func() { a.lease.SaveChanges(life) })
	// Adopted tasks need these two before the node is ready.
	loops.Go(func() { a.pressure.Run(life) })
	loops.Go(func() { a.cfg.Disk.Run(life, a.diskNode()) })
	if !a.prepare(ctx) {
		return a.died(ctx)
	}
	loops.Go(func() { a.health.Run(life) })
	loops.Go(func() { a.warm.Run(life) })
	loops.Go(func() { a.prewarmer.Run(life) })
	loops.Go(func() { a.receiver.Run(life) })
	loops.Go(func() { a.sweep(life) })
	loops.Go(func() { a.measure(life) })

	online, hangUp := context.WithCancel(life)
	defer hangUp()
	offline := make(chan struct{})
	loops.Go(func() {
		defer close(offline)
		a.session.Run(online)
	})
	<-ctx.Done()
	if err := a.died(ctx); err != nil {
		return err
	}
	if err := a.leave(life, departure{cfg: &a.cfg, cause: context.Cause(ctx), began: time.Now()}, hangUp, offline); err != nil {
		return fmt.Errorf("leave: %w", err)
	}
	return nil
}

// PrepareRestart prepares for the end of the process without the end of Run: the next
// process adopts everything that runs. No further program is started. It returns when no
// start is pending, or when ctx ends. Until the process ends, the agent keeps its lease
// and continues everything else.
func (a *Agent) PrepareRestart(ctx context.Context) { a.runners.StopStarting(ctx) }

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
// ends all other attempts: a Hello must name every attempt that runs on the node. It
// returns false if ctx ended before.
func (a *Agent) prepare(ctx context.Context) bool {
	pauses := wait.Backoff{First: 100 * time.Millisecond, Longest: 10 * time.Second}
	for {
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
		_ = pauses.Wait(ctx)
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
	a.health.SetEngine(engine)
	if a.lease.Resumable() {
		// The journal was complete and all its attempts were adopted. In every other container, the program
		// was never started or its attempt is over. The session does not wait for the removal of these
		// containers, which can outlast the lease on a busy machine.
		wait.Notify(a.supervisor.leftovers)
	} else if err := a.reap(ctx); err != nil {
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
