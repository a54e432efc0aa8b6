// Package fake is an in-memory container engine for tests of whole clusters. It passes the same conformance tests as
// the real runtime. All its delays use package time, so it works inside testing/synctest.
//
// The engine interprets Spec.Command as a script, whose steps are separated by ";". These steps exist:
//
//	print WORD...    writes the words to stdout, without a newline
//	eprint WORD...   writes them to stderr
//	echo WORD...     writes them to stdout, with a newline
//	bytes            writes every byte value once
//	lines N          writes N numbered lines, even ones to stdout, odd ones to stderr
//	spew N           writes N bytes to stdout
//	sleep DURATION
//	exit CODE
//	signal NAME      ends by that signal
//	trap DURATION    prints "ready", waits up to DURATION for the stop signal, and prints "got SIGTERM";
//	                 the signal no longer ends the program after this step
//	oom              is killed because it is out of memory
//	cat              copies the standard input to the standard output
//	size             writes the terminal's rows and columns to stdout
//	write PATH WORD...  writes the words to a file and creates its directories
//	fill PATH N      writes a file of N bytes
//	mkdir PATH
//	link PATH TARGET creates a symbolic link
//	reach NAME...    prints the names that the allowlist permits; the other names count as refused
//
// If the first word is not one of these steps, the engine acts as if the image lacked the command. A task with
// Spec.Idle runs until it is stopped.
//
// Programs and their output outlive the agent's process. Orphan simulates the end of that process.
package fake

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

// defaultNode is the node name that is used when a test calls Create, Reap and so on directly on an Engine, without
// choosing a node through For.
const defaultNode = "node"

// Engine is a container engine on one machine. It is safe for concurrent use.
type Engine struct {
	// NoDiskLimit is reported as runtime.Engine.NoDiskLimit.
	NoDiskLimit atomic.Bool

	mu struct {
		sync.Mutex
		containers   map[containerName]*container
		history      []*Run // history lists the runs in the order of their start.
		processes    map[string]*process
		now          func() time.Duration
		down         error
		killsFail    error
		gpus         []runtime.GPU
		create       time.Duration
		start        time.Duration
		copying      time.Duration
		maxKillDelay time.Duration // maxKillDelay is set by SlowKill.
		rand         *rand.Rand
		made         int64 // made counts the containers that have been created.
	}
}

// containerName identifies a container. The engine has at most one container with a given name at a time.
type containerName struct {
	task    task.ID
	attempt int
}

// Run records one execution of a program in a fake container. History returns these records.
type Run struct {
	AttemptID task.AttemptID
	Container int64 // Container is the serial number of the container.
	GPUs      []string
	StartedAt time.Time
	EndedAt   time.Time // EndedAt is zero while the program runs.
	// Lease is the time at which the attempt's lease ends, according to the last renewal that reached the container. It
	// is zero if the attempt has no lease.
	Lease time.Time
}

// process represents one process of an agent. To simulate the death of the process, Engine.Orphan closes its channel.
type process struct{ dead chan struct{} }

var _ runtime.Runtime = (*Engine)(nil)

// NewEngine makes an engine without containers.
func NewEngine() *Engine {
	e := &Engine{}
	e.mu.containers, e.mu.processes = map[containerName]*container{}, map[string]*process{}
	began := time.Now()
	e.mu.now = func() time.Duration { return time.Since(began) }
	return e
}

// SetClock sets the clock on which the attempts' leases are measured.
func (e *Engine) SetClock(now func() time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.now = now
}

// Now returns the time on the clock that SetClock has set. By default, this is the time since the engine was made.
func (e *Engine) Now() time.Duration {
	e.mu.Lock()
	now := e.mu.now
	e.mu.Unlock()
	return now()
}

// For returns the Runtime through which the agent of the given node uses this engine. That Runtime works until Orphan
// is called for the node.
func (e *Engine) For(node string) runtime.Runtime {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.mu.processes[node] == nil {
		e.mu.processes[node] = &process{dead: make(chan struct{})}
	}
	return view{e, node, e.mu.processes[node]}
}

// Orphan simulates the death of the agent process on the given node. Any later call through that process's Runtime
// hangs until its context ends. The node's containers keep running, and their output is kept for the restarted agent.
// If node is "", defaultNode is used.
func (e *Engine) Orphan(node string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if node == "" {
		node = defaultNode
	}
	if p := e.mu.processes[node]; p != nil {
		close(p.dead)
		delete(e.mu.processes, node)
	}
	for _, c := range e.mu.containers {
		if c.node == node {
			for _, s := range c.streams {
				s.detach()
			}
		}
	}
}

// History returns all runs of programs in the order of their start, including the runs that a Crash has ended.
func (e *Engine) History() []Run {
	e.mu.Lock()
	defer e.mu.Unlock()
	runs := make([]Run, len(e.mu.history))
	for i, r := range e.mu.history {
		runs[i] = *r
	}
	return runs
}

// Crash simulates a crash of the machine. Every program ends at once, and the engine loses all its containers. No exit
// is reported. A container's Wait therefore blocks until its context ends, or until something tries to kill the
// container.
func (e *Engine) Crash() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, c := range e.mu.containers {
		c.crash()
		if c.warm != nil {
			c.warm.markGone()
		}
	}
	clear(e.mu.containers)
}

// SetDown makes every call to the engine fail with err, until SetDown(nil) is called. Programs keep running.
func (e *Engine) SetDown(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.down = err
}

// FailKills makes every signal to a running container, and its kill or removal, fail with err, until FailKills(nil) is
// called. A program still ends with its lease.
func (e *Engine) FailKills(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.killsFail = err
}

func (e *Engine) killFailure() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.mu.killsFail
}

// Slow sets how long it takes to create a container, and how long it takes to start one.
func (e *Engine) Slow(create, start time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.create, e.mu.start = create, start
}

// SlowCopy slows down copying files out of a container (CopyOut). Each Read of the copied data takes the given time.
func (e *Engine) SlowCopy(piece time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.copying = piece
}

// SlowKill delays every kill by a random duration of at most maxDelay. The program keeps running during the delay.
func (e *Engine) SlowKill(maxDelay time.Duration, seed uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.maxKillDelay, e.mu.rand = maxDelay, rand.New(rand.NewPCG(seed, seed))
}

// KillFromOutside kills a program as another client of the engine would, and reports whether the program was running.
func (e *Engine) KillFromOutside(tok task.AttemptID) bool {
	c := e.find(tok)
	return c != nil && c.interrupt("the container was killed from outside ECS (SIGKILL)")
}

// RemoveFromOutside kills a program and removes its container, as another client of the engine would. It reports
// whether the container existed.
func (e *Engine) RemoveFromOutside(tok task.AttemptID) bool {
	c := e.find(tok)
	if c == nil {
		return false
	}
	c.interrupt("the container was removed from outside ECS")
	e.drop(c)
	return true
}

// Forget makes a container ignore lease renewals from now on, so that its program is ended at the current deadline.
func (e *Engine) Forget(tok task.AttemptID) {
	if c := e.find(tok); c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.mu.ignoresRenewal = true
	}
}

// Containers returns the attempts that have a container on the given node, or on any node if node is empty.
func (e *Engine) Containers(node string) []task.AttemptID {
	e.mu.Lock()
	defer e.mu.Unlock()
	var attemptIDs []task.AttemptID
	for _, c := range e.mu.containers {
		if node == "" || c.node == node {
			attemptIDs = append(attemptIDs, c.tok)
		}
	}
	slices.SortFunc(attemptIDs, compare)
	return attemptIDs
}

func compare(a, b task.AttemptID) int {
	return cmp.Or(cmp.Compare(a.Task, b.Task), cmp.Compare(a.Attempt, b.Attempt))
}

func (e *Engine) find(tok task.AttemptID) *container {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.mu.containers[containerName{tok.Task, tok.Attempt}]
}

// drop removes a container from the engine.
func (e *Engine) drop(c *container) {
	e.mu.Lock()
	defer e.mu.Unlock()
	key := containerName{c.tok.Task, c.tok.Attempt}
	if e.mu.containers[key] == c {
		delete(e.mu.containers, key)
	}
}

// Probe implements runtime.Runtime.
func (e *Engine) Probe(ctx context.Context) (runtime.Engine, error) {
	return e.For(defaultNode).Probe(ctx)
}

// Create implements runtime.Runtime.
func (e *Engine) Create(ctx context.Context, o runtime.StartRequest) (runtime.Container, error) {
	return e.For(defaultNode).Create(ctx, o)
}

// StartWarm implements runtime.Runtime.
func (e *Engine) StartWarm(ctx context.Context, p runtime.WarmSpec) (runtime.WarmContainer, error) {
	return e.For(defaultNode).StartWarm(ctx, p)
}

// Adopt implements runtime.Runtime.
func (e *Engine) Adopt(ctx context.Context, a runtime.Adoption) (runtime.Container, error) {
	return e.For(defaultNode).Adopt(ctx, a)
}

// Reap implements runtime.Runtime.
func (e *Engine) Reap(ctx context.Context, keep func(task.AttemptID) bool) (int, error) {
	return e.For(defaultNode).Reap(ctx, keep)
}

// delays holds the durations that Slow and SlowCopy have set.
type delays struct{ create, start, copying time.Duration }

func (e *Engine) delays() delays {
	e.mu.Lock()
	defer e.mu.Unlock()
	return delays{create: e.mu.create, start: e.mu.start, copying: e.mu.copying}
}

// randomKillDelay returns a random duration for which a killed program keeps running, within the limit set by SlowKill.
func (e *Engine) randomKillDelay() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.mu.maxKillDelay <= 0 {
		return 0
	}
	return time.Duration(e.mu.rand.Int64N(int64(e.mu.maxKillDelay) + 1))
}

func startFailed(reason string) *runtime.Failure {
	return &runtime.Failure{Outcome: task.StartFailed, Reason: reason}
}
