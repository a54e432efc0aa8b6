// Package tunnel makes calls into the containers of running tasks, for API v2 and for E2B's clients. It reads
// only this node's copy of the state, so calls cost no log entry and need no leader, unless the task is paused.
package tunnel

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"ecs/control/codec"
	"ecs/control/relay"
	"ecs/control/view"
	"ecs/internal/sandbox"
	"ecs/internal/shares"
	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/proto/api"
)

// Agents opens streams to the helpers in the containers of tasks; see relay.Relay.
type Agents interface {
	Tunnel(ctx context.Context, t *task.Task) (io.ReadWriteCloser, error)
}

// Limits are the timeouts of a call into a container.
type Limits struct {
	// Reply is how long the task's start and the first reply may take together. It is shorter than the clients' timeout.
	Reply time.Duration
	// Agent is how long an agent may be away, for example for a restart.
	Agent time.Duration
	// Verdict is how long a call whose stream has broken waits to learn that its task has finished.
	Verdict time.Duration
}

// DefaultLimits are the limits outside of tests.
var DefaultLimits = Limits{Reply: 20 * time.Second, Agent: 10 * time.Second, Verdict: time.Second}

// Dialer makes the calls. Its methods may be called concurrently.
type Dialer struct {
	State  *view.View
	Agents Agents
	Limits Limits
	Log    *slog.Logger
	// Resume puts a paused sandbox into the queue; see Lifecycle in package control/sandbox.
	Resume func(ctx context.Context, t *task.Task, deadlineIn time.Duration) (*task.Task, error)
	// AskStart waits for the start command in a container; see package templates.
	AskStart func(context.Context, sandbox.Client) (Start, error)
	// CheckRestart fails if a call has to wait for a start command that fails; see Launcher.AwaitRestart in package
	// control/sandbox.
	CheckRestart func(ctx context.Context, t *task.Task, until time.Time) error

	starts starts
}

// NewDialer returns a Dialer whose fields Resume, AskStart and CheckRestart have yet to be set.
func NewDialer(state *view.View, agents Agents, limits Limits, log *slog.Logger) *Dialer {
	return &Dialer{State: state, Agents: agents, Limits: limits, Log: log, starts: starts{asking: shares.NewTurns(1)}}
}

// Client returns the client for a task that takes calls. Each call waits a limited time for the task's start, for
// the start command after a restart, and for an agent that restarts.
//
// A call ends when the task's attempt ends or this node shuts down, and then fails with an
// *api.Problem that says why. Problem converts its other errors. Once a call has been answered, the client stays with that
// container, and does not follow the sandbox through a pause or a move.
func (s *Dialer) Client(t *task.Task) sandbox.Client {
	earlier := new(reached)
	return sandbox.Client{Open: func(ctx context.Context) (io.ReadWriteCloser, error) { return s.open(ctx, t, earlier, afterRestart) }}
}

// Port is a connection to a TCP port in a container.
type Port struct {
	*sandbox.Stream
	call *followingCall
}

// DialPort connects to a port, after the start command of a new container. Its errors are those of Client.
func (s *Dialer) DialPort(ctx context.Context, t *task.Task, number uint16) (Port, error) {
	return s.dialPort(ctx, t, number, new(reached))
}

func (s *Dialer) dialPort(ctx context.Context, t *task.Task, number uint16, earlier *reached) (p Port, err error) {
	p.Stream, err = sandbox.Client{Open: func(ctx context.Context) (_ io.ReadWriteCloser, err error) {
		p.call, err = s.open(ctx, t, earlier, afterStart)
		return p.call, err
	}}.Dial(ctx, number)
	return p, err
}

// AwaitEnd implements stream.Port.
func (p Port) AwaitEnd() { _, _ = p.call.tunnel.Read(make([]byte, 1)) }

// callTo returns a stream to the live attempt of a task. The first reply must arrive by the given deadline.
func (s *Dialer) callTo(ctx context.Context, t *task.Task, due time.Time) *helperCall {
	c := &helperCall{Dialer: s, task: t, watched: make(chan struct{})}
	c.ctx, c.end = context.WithCancelCause(ctx)
	c.overdue = time.AfterFunc(time.Until(due), func() { c.end(c.silent()) })
	go c.watch()
	return c
}

// machineLost returns an error if the leader has declared the task's machine lost. The task itself ends only when its
// lease expires, which may take minutes, because until then the machine may reconnect with the task still running.
func (s *Dialer) machineLost(t *task.Task) error {
	if n := s.State.Snapshot().Node(t.Live().Node); n == nil || n.Status != task.Lost {
		return nil
	}
	then := "the task ends as node_lost, and its files and processes are gone"
	if t.Saved != nil {
		then = "the sandbox is paused with the files that were last saved, at " + t.Saved.At.UTC().Format(time.RFC3339)
	}
	return &api.Problem{Code: api.CodeUnreachable, Task: string(t.ID), Detail: fmt.Sprintf(
		"the task's machine is lost. Unless it comes back within the task's lease of %s, %s", api.Duration(t.Spec.Lease), then)}
}

// helperCall is a call to one attempt. It buffers the request until the first Read, so that it can retry when the request
// has certainly not reached the helper.
type helperCall struct {
	*Dialer
	task    *task.Task // its live attempt is the target of the call
	ctx     context.Context
	end     context.CancelCauseFunc
	overdue *time.Timer
	watched chan struct{} // closed when watch has returned
	request bytes.Buffer
	tunnel  io.ReadWriter // nil until the helper has replied
	sent    bool          // the request may have reached the helper
	asking  atomic.Bool   // connect waits for the agent's answer
}

// missed reports whether a pause, a move or a failed start has ended the attempt, and the request has certainly not reached it.
func (c *helperCall) missed() bool {
	now := c.State.Snapshot().Task(c.task.ID)
	if now == nil || c.tunnel != nil {
		return false
	}
	a := now.Attempt(c.task.LastAttempt())
	return a != nil && (a.PassedOn || a.Outcome == task.Paused && !c.sent)
}

// watch ends the call when its attempt ends or the node shuts down.
func (c *helperCall) watch() {
	defer close(c.watched)
	now, err := c.State.AwaitTask(c.ctx, c.task, view.Wait{}, func(t *task.Task) bool { return !t.IsLive(c.task.LastAttempt()) })
	if now != nil && now.EndedSaved(c.task.LastAttempt()) && c.asking.Load() {
		_ = wait.Sleep(c.ctx, c.Limits.Verdict) // the agent may be about to say that it has not passed the request on
	}
	if err == nil || now == nil {
		err = c.NotRunning(c.task.ID, now)
	}
	c.end(err)
}

// Write sends bytes. Those before the first Read are the request.
func (c *helperCall) Write(p []byte) (int, error) {
	if c.tunnel == nil {
		return c.request.Write(p)
	}
	return c.tunnel.Write(p)
}

// Read receives bytes. It never returns io.EOF: the protocol marks the end of each call, so an EOF means a broken stream.
func (c *helperCall) Read(p []byte) (n int, err error) {
	if c.tunnel == nil {
		n, err = c.connect(p)
		c.overdue.Stop()
	} else {
		n, err = c.tunnel.Read(p)
	}
	if err != nil && !c.missed() {
		return n, c.explain(err)
	}
	return n, err
}

// connect sends the request, and reads the beginning of the first reply.
func (c *helperCall) connect(p []byte) (int, error) {
	backoff := wait.Backoff{First: 20 * time.Millisecond, Longest: 500 * time.Millisecond}
	c.asking.Store(true)
	defer c.asking.Store(false)
	for began := time.Now(); !c.missed(); {
		tunnel, err := c.Agents.Tunnel(c.ctx, c.task)
		if err == nil {
			release := context.AfterFunc(c.ctx, func() { tunnel.Close() })
			_, _ = tunnel.Write(c.request.Bytes()) // if the stream has broken, reading from it tells why
			var n int
			if n, err = tunnel.Read(p); err == nil {
				c.tunnel, c.request = tunnel, bytes.Buffer{}
			}
			c.sent = !errors.Is(err, relay.ErrNotReady) && !errors.Is(err, relay.ErrPaused)
			if !errors.Is(err, relay.ErrNotReady) || c.task.State == task.Running && c.agentLeaves(c.task) {
				return n, err
			}
			release()
			tunnel.Close()
			began = time.Now() // the agent has answered, so restart the timeout for an unreachable agent
		}
		if time.Since(began) > c.Limits.Agent || backoff.Wait(c.ctx) != nil {
			return 0, err
		}
	}
	return 0, relay.ErrNotReady
}

// explain returns the error for a stream that has broken. When a container ends, its stream breaks a moment before the
// replicated state shows the end, so explain first waits up to Limits.Verdict.
func (c *helperCall) explain(err error) error {
	if refused, ok := errors.AsType[*sandbox.Error](err); ok {
		return refused
	}
	if errors.Is(err, relay.ErrPaused) {
		return codec.NotReady("it is frozen while its files are being saved")
	}
	if wait.Sleep(c.ctx, c.Limits.Verdict) != nil || c.beingPaused(c.task) && wait.Sleep(c.ctx, c.Limits.Agent) != nil {
		if why := context.Cause(c.ctx); errors.As(why, new(*api.Problem)) {
			return why
		}
		return c.ctx.Err()
	}
	if now := c.State.Snapshot().Task(c.task.ID); now == nil || now.StopAs != "" || c.agentLeaves(now) {
		return c.NotRunning(c.task.ID, now)
	}
	if errors.Is(err, relay.ErrNoHelper) {
		return &api.Problem{Code: api.CodeNoExec, Task: string(c.task.ID),
			Detail: "the process that runs commands in the task's container has ended, for example because a program has killed it; submit a new task"}
	}
	c.Log.InfoContext(c.ctx, "a call into a container has failed", "task", c.task.ID, "err", err)
	if errors.Is(err, io.EOF) { // the agent has ended the stream in good order, so its machine responds
		return &api.Problem{Code: api.CodeCallIncomplete, Task: string(c.task.ID),
			Detail: "the task's container has ended the call early, probably because the process that served it was killed or ran out of memory"}
	}
	return c.unreachable(connectionBroke)
}

// silent returns the error for a call that has got no reply in time.
func (c *helperCall) silent() error {
	if now := c.State.Snapshot().Task(c.task.ID); now != nil && now.State == task.Assigned {
		return codec.NotReady("it waits for its image, or its machine does not respond")
	}
	return c.unreachable(fmt.Sprintf("the task's machine does not respond, or its container is too busy to reply within %s", c.Limits.Reply))
}

func (c *helperCall) unreachable(detail string) error {
	return &api.Problem{Code: api.CodeUnreachable, Task: string(c.task.ID), Detail: detail}
}

// Close abandons the call, and ends reads and writes that are in progress.
func (c *helperCall) Close() error {
	c.overdue.Stop()
	c.end(nil)
	<-c.watched
	return nil
}

// refusalCodes maps the kinds of the helper's errors to API codes. Any other kind becomes api.CodeBadRequest.
var refusalCodes = map[sandbox.Kind]api.Code{
	sandbox.NoCommand: api.CodeNotFound, sandbox.Conflict: api.CodeKeyConflict, sandbox.TooMany: api.CodeTooMany,
	sandbox.NoProgram: api.CodeNoProgram, sandbox.NotExecutable: api.CodeNotExecutable, sandbox.InputClosed: api.CodeInputClosed,
	sandbox.NoPath: api.CodeNoPath, sandbox.Denied: api.CodePermissionDenied, sandbox.NoSpace: api.CodeNoSpace,
	sandbox.PortClosed: api.CodePortClosed, sandbox.Replaced: api.CodeReaderReplaced, sandbox.NoProcess: api.CodeNotFound,
	sandbox.Busy: api.CodeFileCallsBusy,
}

// Problem converts the error of a call into a container to an API error. It never reports anything that the helper has sent as an internal
// error of this node.
func Problem(err error) error {
	var refused *sandbox.Error
	switch {
	case err == nil, errors.As(err, new(*api.Problem)), errors.As(err, new(*task.Error)), errors.Is(err, context.Canceled):
		return err
	case errors.As(err, &refused):
		return &api.Problem{Code: cmp.Or(refusalCodes[refused.Kind], api.CodeBadRequest), Detail: refused.Message}
	case errors.Is(err, context.DeadlineExceeded):
		return &api.Problem{Code: api.CodeCallIncomplete, Detail: "the task's container has not completed its response in time"}
	}
	return &api.Problem{Code: api.CodeNoExec, Detail: "the helper in the task's container does not work: " + err.Error()}
}
