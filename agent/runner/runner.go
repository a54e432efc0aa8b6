// Package runner runs one attempt of a task. It gets the image and a container, starts the program and waits for it to
// end. It then collects the program's files, uploads them if the cluster has an object store, reports the result and
// removes the container.
//
// A Runner takes these steps in one goroutine, with the help of these types:
//   - lifetime says whether the attempt may continue.
//   - launcher starts the program, waiter waits for it to end, and collection stores its files.
//   - container tracks the state of the container, as far as Docker has confirmed it.
//   - recorder writes the journal, the on-disk record from which a restarted agent continues the attempt.
//   - HostKeeper passes changes of the host allowlist to the container.
//
// The runners of a node share a Factory, which limits how many of them collect files or remove containers at the same
// time.
//
// ecs-init enforces the task's timeouts.run. The leader enforces timeouts.total and cancellations by asking the runner
// to stop the attempt. The runner then sends the stop signal, and sends SIGKILL after the grace period. The journal
// records when that period ends, so that a restart of the agent does not extend it. If there are several requests to
// stop, the first one decides the attempt's outcome.
package runner

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/armon/go-metrics"

	"ecs/agent/disk"
	"ecs/agent/files"
	"ecs/agent/gpu"
	"ecs/agent/images"
	"ecs/agent/images/damage"
	"ecs/agent/journal"
	"ecs/agent/lease"
	"ecs/agent/pressure"
	"ecs/agent/runtime"
	"ecs/agent/runtime/dataset"
	"ecs/agent/spool"
	"ecs/agent/upload"
	"ecs/agent/use"
	"ecs/agent/warm"
	"ecs/internal/task"
	"ecs/internal/telemetry"
)

// LeaveGrace is the longest time that a program gets between its stop signal and SIGKILL when the node leaves the
// cluster.
const LeaveGrace = 5 * time.Second

// Assignment describes one attempt of a task that the leader has told this node to run.
type Assignment struct {
	ID      task.AttemptID
	Spec    task.Spec
	Secrets task.Secrets
	// Headers holds the secret headers that the agent adds to the task's HTTPS requests. It is nil unless the task has
	// a certificate authority (Spec.Authority), which the agent needs to intercept those requests.
	Headers *task.Headers
	// Identity holds the files with the attempt's first identity tokens.
	Identity   task.IdentityFiles
	CID, Owner string
	Trace      string // Trace is the task's trace context in the W3C traceparent format, or empty.
	Store      upload.Place
	// ImageKey lets the agent fetch the task's stored image. It is empty if the task uses any other image.
	ImageKey task.ImageKey
	// AwaitTurn blocks until the rate limit of the task's batch lets the program start. It is nil if there is no rate
	// limit.
	AwaitTurn func(context.Context, task.AttemptID) error
	// ImagePin is the image that all items of the task's batch run. While that is not decided, ProposeImage is set
	// instead, and returns the decision. Both are zero for a task that needs no pin.
	ImagePin     task.ImagePin
	ProposeImage func(context.Context, task.AttemptID, task.ImagePin) (task.ImagePin, error)
}

// Reporter sends the statuses of attempts to the leader. It is implemented by *session.Reporter.
type Reporter interface {
	Running(id task.AttemptID, startedAt time.Time)
	RunningOffline(id task.AttemptID, startedAt time.Time)
	Finished(id task.AttemptID, startedAt time.Time, result *task.Result, timings task.Timings, endedAt time.Time) <-chan struct{}
}

// Health is the node's health monitor, implemented by *health.Monitor. A runner uses the monitor to test whether the
// disk responds, to find the node's GPUs, to report which image the attempt uses, and to report that the attempt was
// interrupted.
type Health interface {
	Engine() runtime.Engine
	TouchDisk()
	ImageUsed(ref string)
	AttemptInterrupted()
}

// Config holds what runners need from their node. The settings are described in agent.Config.
type Config struct {
	Node                 task.NodeID
	OutputAddr, FilesDir string
	Memory               int64 // Memory is the node's memory capacity in bytes.
	Removals             int
	Runtime              runtime.Runtime
	Images               images.Provider
	Damage               *damage.Detector // Damage checks images for damaged files. It may be nil.
	Disk                 *disk.Manager
	Warm                 *warm.Pool
	GPUs                 *gpu.Pool
	Datasets             *dataset.Monitor
	Pressure             *pressure.Guard
	Spool                *spool.Spool
	Uploads              *upload.Service
	Journal              *journal.Journal
	Lease                *lease.Lease
	Reporter             Reporter
	Health               Health
	Log                  *slog.Logger
	Metrics              *metrics.Metrics
}

// Factory makes the runners of a node. Its methods are safe for concurrent use.
type Factory struct {
	cfg       Config
	starts    pendingStarts
	lastStart atomic.Pointer[time.Time] // lastStart is when a program last started on the node.
	adoptions adoptionLimiter
	downloads downloads
	collector collector
	remover   *remover
}

// NewFactory returns a Factory.
func NewFactory(cfg Config) *Factory {
	return &Factory{cfg: cfg, collector: newCollector(), adoptions: adoptionLimiter{turn: make(chan struct{}, 1)},
		remover: &remover{slots: make(chan struct{}, cfg.Removals),
			burst: burst{memoryBudget: cfg.Memory / postponedMemoryDivisor}}}
}

// StopStarting keeps all runners from starting further programs. It returns when the starts that are already in
// progress have finished, or when ctx ends.
func (f *Factory) StopStarting(ctx context.Context) { f.starts.wait(ctx) }

// Runner runs one attempt. While Run is in progress, the other methods may be called from any goroutine. However, calls
// of Stop and EndForLeaving must be made one at a time.
type Runner struct {
	assigned  Assignment
	cfg       *Config
	starts    *pendingStarts
	lastStart *atomic.Pointer[time.Time]
	adoptions *adoptionLimiter
	downloads *downloads
	remover   *remover
	log       *slog.Logger
	life      *lifetime
	hosts     *HostKeeper
	identity  *IdentityKeeper
	use       use.Meter
	arrival   *files.Arrival // arrival receives the task's input files. It is nil if no upload of files is expected.
	// adopted is the journal record of an attempt that was taken over after an agent restart. It is nil for a new
	// attempt.
	adopted *journal.Record

	// live holds the attempt's container once the program runs, and is nil before that.
	live atomic.Pointer[runtime.Container]
	// image holds the attempt's image once it is on the node, and is nil before that.
	image atomic.Pointer[runtime.Image]
	// guarded is the container's entry in the pressure.Guard, which kills processes when the node is about to run out
	// of a resource such as memory. It stays nil if the container cannot be watched. It is set before r.live is set.
	guarded atomic.Pointer[pressure.Task]
	// settled is closed when the program runs, or when it is clear that the program will never run.
	settled chan struct{}

	// Only the goroutine that calls Run may use the following fields. The exception is collection.cancel, which is
	// atomic.
	container  container
	record     recorder
	times      timeline
	output     output
	collection collection
	upload     *uploader // upload sends the result to the object store. It is nil if the cluster has no such store.
	// resumeBackground lifts this attempt's hold on two kinds of background work: starting warm containers and removing
	// old containers. That work is held back while an attempt starts, because it would slow the start down.
	resumeBackground func()
}

// New returns the runner of a new attempt. ctx should outlive the attempt. When ctx ends, the runner gives up, and
// leaves behind any program or container that it has not ended or removed yet.
func (f *Factory) New(ctx context.Context, a Assignment) *Runner {
	log := f.cfg.Log.With("task", a.ID.Task, "attempt", a.ID.Attempt, "cid", a.CID, "owner", a.Owner)
	if id := telemetry.TraceID(a.Trace); id != "" {
		log = log.With("trace", id)
	}
	r := &Runner{assigned: a, cfg: &f.cfg, starts: &f.starts, lastStart: &f.lastStart, adoptions: &f.adoptions, remover: f.remover, log: log,
		downloads: &f.downloads, life: newLifetime(ctx, a.ID, f.cfg.Lease), hosts: newHostKeeper(&a.Spec, a.Headers), settled: make(chan struct{})}
	r.identity = newIdentityKeeper(&a.Spec, a.Identity)
	r.container = container{log: log, metrics: f.cfg.Metrics, beforeEnd: func() {
		// Write the program's stdout and stderr to disk before the container ends. Output that is not on disk yet
		// survives an agent restart only inside the container. Skip this for an abandoned attempt, which reports no
		// result and so needs no output.
		if !r.life.abandoned() {
			r.output.secure()
		}
	}}
	r.output = output{spool: f.cfg.Spool, id: a.ID, limit: min(a.Spec.MaxOutput, task.MaxOutput)}
	r.collection = collection{assigned: &r.assigned, collector: f.collector, log: log, life: r.life,
		container: &r.container, output: &r.output, times: &r.times}
	r.record = recorder{journal: f.cfg.Journal, log: log, times: &r.times,
		base: journal.Record{AttemptID: a.ID, Spec: a.Spec, CID: a.CID, Owner: a.Owner, StoreURL: a.Store.URL, StoreFolder: a.Store.Folder}}
	if a.Spec.AwaitFiles {
		r.arrival = files.NewArrival(files.Space{Disk: f.cfg.Disk, Owner: a.Owner, Task: a.ID.Task, LastResort: true})
	}
	return r
}

// Run runs the attempt, reports its result and removes its container. It returns true if the container was not removed,
// and is left to the agent's periodic cleanup.
//
// Run calls onEnded once, when the attempt has ended. The argument result is what Run will report to the leader, or nil
// if it will report nothing. spooled is true if the program's output has to stay on the node's disk for clients to
// read.
func (r *Runner) Run(onEnded func(result *task.Result, spooled bool)) (leftover bool) {
	// r.life.abandon is a context's cancel function. Here it only releases the attempt's contexts, because the attempt
	// is already over when Run returns.
	defer r.life.abandon(nil)
	defer r.output.securing.Wait()
	calm, started := r.cfg.Warm.Preempt(), r.remover.burst.enter()
	r.resumeBackground = func() { calm(); started() }
	defer r.resumeBackground()
	endHosts := r.hosts.keep(r.life.agent, r.log)
	endIdentity := r.identity.keep(r.life.agent, r.log)
	began := time.Now()
	exit, err := r.execute()
	result, spooled, repeatable := r.conclude(began, exit, err)
	r.releaseGPUs() // The leader may assign them again as soon as it has the result.
	endHosts()
	endIdentity()
	if r.upload != nil {
		r.upload.Close()
	}
	if result == nil {
		onEnded(nil, false)
	} else {
		// If the failed program will be retried, keep this attempt's output on the node, even if the object store has a
		// copy. Clients that stream the task's output need it here, because they read from the agent and not from the
		// object store.
		willRetry := r.assigned.Spec.ProgramRetries > 0 && r.assigned.Spec.ProgramFailed(result)
		if !spooled {
			r.output.entry.EvictFirst()
		}
		onEnded(result, willRetry || spooled)
		r.report(result, repeatable)
	}
	if r.container.exists() {
		r.resumeBackground()
		// Postpone the removal while other tasks are starting, so that it does not slow them down. If the task was told
		// to stop, remove its container at once, because the reason may be that it filled the disk.
		if r.life.work.Err() == nil && r.container.state == ended {
			memory := cmp.Or(exit.Usage.MemoryPeak, r.assigned.Spec.Resources.Memory)
			r.remover.burst.await(r.life.agent, memory, r.cfg.Disk.RemovalsNeeded())
		}
		// A killed process may wait for a data set that hangs. Its removal would then hold up that of other containers.
		if len(r.assigned.Spec.Datasets) > 0 {
			r.container.ensureEnded(r.life.agent)
		}
		r.remover.remove(r.life.agent, &r.container)
		r.releaseGPUs()
	}
	return r.container.leftover
}

// execute runs the attempt until its program has ended or the attempt cannot continue. An error says why the attempt
// has ended early, and is one of these:
//
//   - a *Stopped or errLeaving
//   - a *runtime.Failure
//   - an error about an exceeded limit, such as errRunTime
//   - the reason why the attempt was abandoned
//   - an error from Docker
func (r *Runner) execute() (runtime.Exit, error) {
	release := func() {}
	defer func() { release() }()
	reserve := sync.OnceFunc(func() { release = r.cfg.Warm.Reserve(r.assigned.Spec.Resources.Reserved().Memory) })
	var begin func() error
	if r.adopted == nil {
		stall := newStallWatch(r.life.attempt, r.assigned.ID, r.lastStart, func() { reportStall(r.cfg, r.assigned.ID, r.Image()) })
		begin = func() error { return r.launch(stall, reserve) }
		r.output.create()
	} else {
		r.resumeBackground()
		reserve()
		stdout, stderr := r.output.reopen(r.adopted.Output, r.log)
		begin = func() error { return r.adopt(stdout, stderr) }
	}
	r.output.entry.ChargeTo(r.assigned.Owner)
	r.record.base.Output = r.output.entry.Name()
	r.upload = newUploader(&r.collection, r.cfg.Uploads)
	defer r.output.awaitReader(r.life.attempt, r.assigned.Spec.AwaitReader)()
	err := begin()
	close(r.settled)
	if t := r.Guarded(); t != nil {
		defer r.cfg.Pressure.Remove(t)
	}
	if err != nil {
		return runtime.Exit{}, err
	}
	w := waiter{assigned: &r.assigned, cfg: r.cfg, log: r.log, life: r.life, adopted: r.adopted,
		container: &r.container, output: &r.output, record: &r.record, times: &r.times,
		resumeBackground: r.resumeBackground}
	return w.wait()
}

func (r *Runner) launch(stall *stallWatch, reserveMemory func()) error {
	l := launcher{Assignment: r.assigned, cfg: r.cfg, log: r.log, life: r.life, hosts: r.hosts, container: &r.container, record: &r.record,
		identity: r.identity,
		times:    &r.times, starts: r.starts, arrival: r.arrival, sink: r.output.sink(),
		resumeBackground: r.resumeBackground, reserveMemory: reserveMemory,
		stall: stall, held: &r.image, downloads: r.downloads}
	defer l.dropFiles()
	if err := l.diagnose(l.launch()); err != nil {
		return err
	}
	r.programRuns()
	if l.image.Offline {
		r.cfg.Reporter.RunningOffline(r.assigned.ID, r.times.startedAt)
	}
	return nil
}

// programRuns is called once the program is running. It starts renewing the container's lease and watching its use of
// resources, and makes the container available through the method Container.
func (r *Runner) programRuns() {
	r.cfg.Lease.Bind(r.assigned.ID, r.container.handle.Renew)
	r.guarded.Store(r.cfg.Pressure.Add(r.container.handle, r.assigned.Owner, &r.assigned.Spec, r.log))
	r.hosts.started(r.container.handle)
	r.identity.started(r.container.handle)
	r.use.Touch()
	r.live.Store(new(r.container.handle))
}

// Owner returns the owner of the task.
func (r *Runner) Owner() string { return r.assigned.Owner }

// Log returns the logger of the attempt.
func (r *Runner) Log() *slog.Logger { return r.log }

// Container returns the attempt's container, or nil if the program has not been started yet.
func (r *Runner) Container() runtime.Container {
	if live := r.live.Load(); live != nil {
		return *live
	}
	return nil
}

// Image returns the image that the attempt uses, or the zero value if the attempt has no image yet. The image's ID may
// be empty if an earlier agent process has started the attempt.
func (r *Runner) Image() runtime.Image { return *cmp.Or(r.image.Load(), &runtime.Image{}) }

// Hosts returns the HostKeeper that holds the attempt's host allowlist.
func (r *Runner) Hosts() *HostKeeper { return r.hosts }

// Identity returns the IdentityKeeper that holds the attempt's identity tokens.
func (r *Runner) Identity() *IdentityKeeper { return r.identity }

// Guarded returns the attempt's entry in the pressure.Guard, which kills processes when the node is about to run out of
// a resource such as memory. It returns nil if the Guard does not watch the attempt.
func (r *Runner) Guarded() *pressure.Task { return r.guarded.Load() }

// Use returns the meter that tracks how long a sandbox has been unused. The start of the program counts as a use, and
// so does the moment at which a restarted agent takes the program over.
func (r *Runner) Use() *use.Meter { return &r.use }

// IsAdopted reports whether the attempt was taken over from the agent's previous process.
func (r *Runner) IsAdopted() bool { return r.adopted != nil }

// Settled returns a channel that is closed once the program runs, or once it is clear that it never will. From then on,
// the method Container always returns the same value.
func (r *Runner) Settled() <-chan struct{} { return r.settled }

// Arrival returns the object that receives the upload of the attempt's input files, or nil if no upload is expected.
func (r *Runner) Arrival() *files.Arrival { return r.arrival }

// Abandon ends the attempt without reporting a result to the leader. It does not block.
func (r *Runner) Abandon(why error) { r.life.abandon(why) }

// Abandoned returns why the attempt was abandoned, or nil.
func (r *Runner) Abandoned() error { return context.Cause(r.life.attempt) }

// Stop ends the attempt with the outcome and the reason in the argument "why". A running program gets its stop signal,
// and is killed if it still runs after the grace period. Calling Stop again can shorten the grace period, but cannot
// extend it.
//
// A stop with task.ReturnedReason ends only an attempt that is still being prepared.
func (r *Runner) Stop(why *Stopped, grace time.Duration) {
	if why.Reason == task.ReturnedReason {
		r.life.recall(why)
		return
	}
	r.life.askToEnd(why, grace)
}

// Saved reports whether the attempt was stopped because its sandbox is being paused (the outcome task.Paused). This
// includes a stop that was requested before the agent restarted.
func (r *Runner) Saved() bool { return r.life.saved() }

// EndForLeaving ends the attempt because the node is leaving the cluster.
//
// If the program has not ended yet, no result is reported to the leader, so the task can run on another node. If the
// program has ended, EndForLeaving cancels the collection and upload of its files, and the result is still reported.
// The exception is an at_least_once task whose upload is incomplete: its result is discarded, so that the task runs
// again.
func (r *Runner) EndForLeaving() {
	r.life.leave(errLeaving)
	switch cut := r.collection.cancel.Load(); {
	case cut != nil:
		(*cut)(errLeaving)
	case r.live.Load() == nil:
		r.life.abandon(errLeaving)
	default:
		r.life.askToEnd(errLeaving, min(LeaveGrace, r.assigned.Spec.Timeouts.AfterStop(0)))
	}
}
