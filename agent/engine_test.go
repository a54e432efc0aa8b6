package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"ecs/agent/disk"
	"ecs/agent/images"
	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// engine is a fake container engine in which every call can be made to hang or fail. It runs Spec.Command as a script
// whose steps are separated by ";":
//   - "print WORD" writes the word to stdout.
//   - "spew N" writes N zero bytes to stdout.
//   - "write N" uses up N bytes of the fake disk.
//   - "sleep DURATION" waits. A stop signal during the wait ends the program.
//   - "trap" makes later stop signals end only the current sleep, and not the program.
//   - "exit CODE" ends the program with that exit code.
//   - "oom" ends the program as if it had run out of memory.
//   - "vanish" ends the program as if its container had been removed from outside the agent.
type engine struct {
	mu         sync.Mutex
	containers map[task.AttemptID]*container
	runs       []*ran
	calls      []string // "create", "kill", ... in order
	faults     map[string]func(context.Context) error
	takes      map[string]time.Duration
	engine     runtime.Engine
	disk       atomic.Int64 // free bytes
}

// ran is one run of a program.
type ran struct {
	attemptID  task.AttemptID
	start, end time.Time // end is zero while it runs
}

func newEngine() *engine {
	return &engine{containers: map[task.AttemptID]*container{}, faults: map[string]func(context.Context) error{},
		takes: map[string]time.Duration{}, engine: runtime.Engine{Description: "scripted", Egress: true}}
}

// fail makes every call of that name fail, until it is called with nil.
func (e *engine) fail(call string, err error) {
	e.fault(call, func(context.Context) error { return err })
}

// hang makes every call of that name wait until its context ends.
func (e *engine) hang(call string) {
	e.fault(call, func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() })
}

func (e *engine) heal(call string) { e.fault(call, nil) }

func (e *engine) fault(call string, f func(context.Context) error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.faults[call] = f
}

// slow makes every call of that name take that long.
func (e *engine) slow(call string, d time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.takes[call] = d
}

func (e *engine) enter(ctx context.Context, call string) error {
	e.mu.Lock()
	e.calls = append(e.calls, call)
	fault, takes := e.faults[call], e.takes[call]
	e.mu.Unlock()
	if takes > 0 {
		_ = wait.Sleep(ctx, takes)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	if fault != nil {
		return fault(ctx)
	}
	return ctx.Err()
}

func (e *engine) count(call string) (n int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, c := range e.calls {
		if c == call {
			n++
		}
	}
	return n
}

// left returns the number of containers on the engine.
func (e *engine) left() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.containers)
}

// alive returns the attempts whose program runs.
func (e *engine) alive() (attemptIDs []task.AttemptID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, r := range e.runs {
		if r.end.IsZero() {
			attemptIDs = append(attemptIDs, r.attemptID)
		}
	}
	return attemptIDs
}

// history returns the runs of an attempt.
func (e *engine) history(tok task.AttemptID) (runs []ran) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, r := range e.runs {
		if r.attemptID == tok {
			runs = append(runs, *r)
		}
	}
	return runs
}

func (e *engine) Probe(ctx context.Context) (runtime.Engine, error) {
	err := e.enter(ctx, "probe")
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.engine, err
}

func (e *engine) Create(ctx context.Context, o runtime.StartRequest) (runtime.Container, error) {
	if err := e.enter(ctx, "create"); err != nil {
		return nil, err
	}
	c := &container{engine: e, request: o, killed: make(chan struct{}), ended: make(chan struct{}), signals: make(chan struct{}, 10)}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.containers[o.AttemptID] = c
	return c, nil
}

// StartWarm always fails: the pool is tested with the fake runtime.
func (e *engine) StartWarm(ctx context.Context, _ runtime.WarmSpec) (runtime.WarmContainer, error) {
	if err := e.enter(ctx, "warm"); err != nil {
		return nil, err
	}
	return nil, errors.New("this engine has no warm containers")
}

func (e *engine) Reap(ctx context.Context, keep func(task.AttemptID) bool) (int, error) {
	if err := e.enter(ctx, "reap"); err != nil {
		return 0, err
	}
	e.mu.Lock()
	var gone []*container
	for tok, c := range e.containers {
		if !keep(tok) {
			gone = append(gone, c)
		}
	}
	e.mu.Unlock()
	for _, c := range gone {
		c.remove()
	}
	return len(gone), nil
}

func (e *engine) Adopt(context.Context, runtime.Adoption) (runtime.Container, error) {
	return nil, runtime.ErrGone
}

func (c *container) Renew(time.Duration)                          {}
func (c *container) Input(context.Context, []byte, bool) error    { return runtime.ErrNoInput }
func (c *container) Resize(context.Context, uint16, uint16) error { return nil }
func (c *container) Signal(context.Context, syscall.Signal) error { return nil }
func (c *container) Stats(context.Context) runtime.Stats          { return runtime.Stats{} }

func (c *container) Stop(ctx context.Context) error {
	if err := c.engine.enter(ctx, "stop"); err != nil {
		return err
	}
	c.signals <- struct{}{}
	return nil
}

func (c *container) CopyOut(context.Context, string) (io.ReadCloser, error) {
	return nil, runtime.ErrNoPath
}

// Written returns what the steps "write BYTES" have added up to.
func (c *container) Written(ctx context.Context) (runtime.Written, error) {
	return runtime.Written{Bytes: c.written.Load()}, c.engine.enter(ctx, "written")
}

type container struct {
	written atomic.Int64
	engine  *engine
	request runtime.StartRequest
	once    sync.Once
	killed  chan struct{}
	ended   chan struct{}
	// signals has the stop signals that the program has not handled yet.
	signals chan struct{}
	begun   bool // under engine.mu
	exit    runtime.Exit
}

func (c *container) Start(ctx context.Context) error {
	if err := c.engine.enter(ctx, "turn"); err != nil {
		return err
	}
	if c.request.CheckStart != nil {
		if err := c.request.CheckStart(); err != nil {
			return err
		}
	}
	err := c.engine.enter(ctx, "start")
	if _, ok := errors.AsType[*runtime.Failure](err); ok {
		return err
	}
	if err != nil && !errors.Is(err, errLateStart) {
		return err
	}
	if err == nil {
		c.begin()
		return nil
	}
	// The answer is lost, but the engine starts the program later.
	go func() {
		time.Sleep(3 * time.Second)
		c.begin()
	}()
	return err
}

// errLateStart makes Start fail while the engine starts the program later.
var errLateStart = errors.New("the answer was lost")

func (c *container) begin() {
	e := c.engine
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.containers[c.request.AttemptID] != c || c.begun {
		return
	}
	c.begun = true
	r := &ran{attemptID: c.request.AttemptID, start: time.Now()}
	e.runs = append(e.runs, r)
	go func() {
		exit := c.program()
		e.mu.Lock()
		r.end = time.Now()
		c.exit = exit
		c.exit.StartedAt, c.exit.Run = r.start, r.end.Sub(r.start)
		e.mu.Unlock()
		close(c.ended)
	}()
}

func (c *container) program() runtime.Exit {
	traps := false
	for _, step := range strings.Split(strings.Join(c.request.Spec.Command, " "), ";") {
		words := strings.Fields(step)
		switch words[0] {
		case "print":
			fmt.Fprint(c.request.Output.Stdout, words[1])
		case "spew":
			n, _ := strconv.Atoi(words[1])
			_, _ = c.request.Output.Stdout.Write(make([]byte, n))
		case "sleep":
			d, _ := time.ParseDuration(words[1])
			timer := time.NewTimer(d)
			select {
			case <-timer.C:
			case <-c.signals:
				timer.Stop()
				if !traps {
					return runtime.Exit{Code: 143, Signal: "SIGTERM"}
				}
			case <-c.killed:
				timer.Stop()
				return runtime.Exit{Code: sigkilled, Signal: "SIGKILL"}
			}
		case "write":
			n, _ := strconv.ParseInt(words[1], 10, 64)
			c.written.Add(n)
			c.engine.disk.Add(-n)
		case "trap":
			traps = true
		case "exit":
			code, _ := strconv.Atoi(words[1])
			return runtime.Exit{Code: code}
		case "oom":
			return runtime.Exit{Code: sigkilled, Signal: "SIGKILL", OOMKilled: true}
		case "vanish":
			return runtime.Exit{Interrupted: "somebody removed the container"}
		}
	}
	return runtime.Exit{}
}

func (c *container) Wait(ctx context.Context) (runtime.Exit, error) {
	if err := c.engine.enter(ctx, "wait"); err != nil {
		return runtime.Exit{}, err
	}
	select {
	case <-c.ended:
		return c.exit, nil
	case <-ctx.Done():
		return runtime.Exit{}, ctx.Err()
	}
}

func (c *container) Kill(ctx context.Context) error {
	if err := c.engine.enter(ctx, "kill"); err != nil {
		return err
	}
	c.end()
	return nil
}

func (c *container) Remove(ctx context.Context) error {
	if err := c.engine.enter(ctx, "remove"); err != nil {
		return err
	}
	c.remove()
	return nil
}

func (c *container) remove() {
	c.engine.mu.Lock()
	if c.engine.containers[c.request.AttemptID] == c {
		delete(c.engine.containers, c.request.AttemptID)
		c.engine.disk.Add(c.written.Load())
	}
	c.engine.mu.Unlock()
	c.end()
}

func (c *container) end() {
	c.once.Do(func() { close(c.killed) })
	c.engine.mu.Lock()
	begun := c.begun
	c.engine.mu.Unlock()
	if begun {
		<-c.ended
	}
}

// library is a fake image cache. Every image is available, except for these names:
//   - "slow" never arrives.
//   - "missing" does not exist.
//   - "too-large" does not fit on the disk.
//   - "broken" fails with an error from the engine.
type library struct {
	mu   sync.Mutex
	held []string
}

func (l *library) Ensure(ctx context.Context, r images.Request) (runtime.Image, error) {
	switch r.Ref {
	case "slow":
		<-ctx.Done()
		return runtime.Image{}, fmt.Errorf("pull: %w", ctx.Err())
	case "missing":
		return runtime.Image{}, &runtime.Failure{Outcome: task.ImageNotFound, Reason: "no such image"}
	case "too-large":
		return runtime.Image{}, disk.ErrTryElsewhere
	case "broken":
		return runtime.Image{}, errors.New("the engine fell over")
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Contains(l.held, r.Ref) {
		l.held = append(l.held, r.Ref)
	}
	return runtime.Image{ID: "sha256:id", Digest: "sha256:" + r.Ref}, nil
}

func (l *library) Present(context.Context) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.held)
}
