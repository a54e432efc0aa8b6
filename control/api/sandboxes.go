package api

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"time"

	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/proto/api"
)

// Tunnels reaches the helpers in the containers of tasks.
type Tunnels interface {
	// Sandbox returns the client for the helper of a task's live attempt. Reading from one of its
	// streams fails with ErrNotReady, ErrNoHelper or a *sandbox.Error if the agent has not passed the call on.
	Sandbox(t *task.Task) sandbox.Client
}

// ErrNoHelper means that the agent runs the attempt, but its container has no helper.
var ErrNoHelper = errors.New("the container has no helper")

// callLimits are the times that a call into a container waits.
type callLimits struct {
	// reply is how long the task's start and the first reply may take together. It is shorter than
	// clients wait for an answer.
	reply time.Duration
	// agent is how long an agent may be away, for example for a restart.
	agent time.Duration
	// verdict is how long a call whose stream has broken waits to learn that its task has finished.
	verdict time.Duration
}

var defaultCallLimits = callLimits{reply: 20 * time.Second, agent: 10 * time.Second, verdict: time.Second}

// sandboxes makes calls into the containers of tasks. It reads only this node's copy of the state,
// so calls cost no log entry and need no leader.
type sandboxes struct {
	state    *stateView
	tunnels  Tunnels
	room     *Room
	stopping <-chan struct{} // closed when the node shuts down
	limits   callLimits
	log      *slog.Logger
}

// find returns the client for the caller's task with that id, and notes the task for the audit record.
//
// Each call of the client waits a limited time for the task's start and for an agent that restarts. It
// ends when the task's attempt ends or this node shuts down, and then fails with an *api.Problem that
// says why. problemOfCall converts its other errors.
func (s *sandboxes) find(r *http.Request, id string) (sandbox.Client, error) {
	r.SetPathValue("id", id)
	t, err := s.state.findOwnTask(r)
	if err != nil {
		return sandbox.Client{}, err
	}
	exchangeOf(r).task = t.ID
	if !t.Spec.Exec {
		return sandbox.Client{}, &api.Problem{Code: api.CodeNoExec, Task: id,
			Detail: `the task takes no commands, files or connections while it runs; submit it with "exec":true or "idle":true`}
	}
	return sandbox.Client{Open: func(ctx context.Context) (io.ReadWriteCloser, error) { return s.open(ctx, t.ID) }}, nil
}

// open waits until the task has an attempt, and returns a stream that connects to it at its first
// Read. An attempt that has not started will do, because the agent learns of the start first.
func (s *sandboxes) open(ctx context.Context, id task.ID) (io.ReadWriteCloser, error) {
	due := time.Now().Add(s.limits.reply)
	t, err := s.placed(ctx, id, due)
	if err != nil {
		return nil, err
	}
	c := &helperCall{sandboxes: s, task: t, watched: make(chan struct{})}
	c.ctx, c.end = context.WithCancelCause(ctx)
	c.overdue = time.AfterFunc(time.Until(due), func() { c.end(c.silent()) })
	go c.watch()
	return c, nil
}

// hopelessAfter is how long a call waits for a task that has no hope of a node. The task stays in the queue.
const hopelessAfter = 2 * time.Second

func (s *sandboxes) placed(ctx context.Context, id task.ID, due time.Time) (*task.Task, error) {
	for {
		t, changed := s.state.Snapshot().WatchTask(id)
		switch {
		case t == nil || t.State == task.Finished || t.StopAs != "":
			return nil, s.notRunning(id, t)
		case t.Live() != nil:
			return t, s.machineLost(t)
		}
		select {
		case <-changed:
		case <-time.After(min(time.Until(due), hopelessAfter)):
			if time.Now().Before(due) && s.room.outlook(s.state.Snapshot(), t) != noHope {
				continue
			}
			why, _ := s.state.WhyPending(ctx, t)
			return nil, notReady("it waits for a node: " + cmp.Or(why, "the reason is not known"))
		case <-s.stopping:
			return nil, shuttingDown()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// machineLost returns an error if the leader has declared the task's machine lost. The task ends only
// when its own lease is over, which may take minutes, because the machine can still come back with it.
func (s *sandboxes) machineLost(t *task.Task) error {
	if n := s.state.Snapshot().Node(t.Live().Node); n == nil || n.Status != task.Lost {
		return nil
	}
	return &api.Problem{Code: api.CodeUnreachable, Task: string(t.ID), Detail: fmt.Sprintf(
		"the task's machine is lost. Unless it comes back within the task's lease of %s, the task ends as node_lost, and its files and processes are gone", api.Duration(t.Spec.Lease))}
}

// errShuttingDown ends the calls of a node that shuts down.
var errShuttingDown = errors.New("this node is shutting down; use another one")

func shuttingDown() error {
	return errors.Join(errShuttingDown, &api.Problem{Code: api.CodeBusy, Detail: errShuttingDown.Error()})
}

// helperCall is the stream of one call. It keeps the request until the first Read, so that it can send
// that again for as long as it cannot have reached the helper.
type helperCall struct {
	*sandboxes
	task    *task.Task // with the attempt that is called
	ctx     context.Context
	end     context.CancelCauseFunc
	overdue *time.Timer
	watched chan struct{} // closed when watch has returned
	request bytes.Buffer
	tunnel  io.ReadWriter // nil until the helper has replied
}

// watch ends the call when its attempt ends or the node shuts down.
func (c *helperCall) watch() {
	defer close(c.watched)
	for {
		now, changed := c.state.Snapshot().WatchTask(c.task.ID)
		if now == nil || now.Live() == nil || now.Live().Number != c.task.Live().Number {
			c.end(c.notRunning(c.task.ID, now))
			return
		}
		select {
		case <-changed:
		case <-c.stopping:
			c.end(shuttingDown())
			return
		case <-c.ctx.Done():
			return
		}
	}
}

// Write sends bytes. Those before the first Read are the request.
func (c *helperCall) Write(p []byte) (int, error) {
	if c.tunnel == nil {
		return c.request.Write(p)
	}
	return c.tunnel.Write(p)
}

// Read receives bytes. It never returns io.EOF, because every call says where it ends.
func (c *helperCall) Read(p []byte) (n int, err error) {
	if c.tunnel == nil {
		n, err = c.connect(p)
		c.overdue.Stop()
		c.request = bytes.Buffer{}
	} else {
		n, err = c.tunnel.Read(p)
	}
	if err != nil {
		return n, c.explain(err)
	}
	return n, nil
}

// connect sends the request, and reads the beginning of the first reply.
func (c *helperCall) connect(p []byte) (int, error) {
	backoff := wait.Backoff{First: 20 * time.Millisecond, Longest: 500 * time.Millisecond}
	for began := time.Now(); ; {
		tunnel, err := c.tunnels.Sandbox(c.task).Open(c.ctx)
		if err == nil {
			release := context.AfterFunc(c.ctx, func() { tunnel.Close() })
			_, _ = tunnel.Write(c.request.Bytes()) // if the stream has broken, reading from it tells why
			var n int
			if n, err = tunnel.Read(p); err == nil {
				c.tunnel = tunnel
			}
			if !errors.Is(err, ErrNotReady) || c.task.State == task.Running && c.agentLeaves(c.task) {
				return n, err
			}
			release()
			tunnel.Close()
			began = time.Now() // the agent answers
		}
		if time.Since(began) > c.limits.agent || backoff.Wait(c.ctx) != nil {
			return 0, err
		}
	}
}

// explain returns the error for a stream that has broken. The stream of a container that ends breaks
// a moment before the state says so.
func (c *helperCall) explain(err error) error {
	if refused, ok := errors.AsType[*sandbox.Error](err); ok {
		return refused
	}
	if wait.Sleep(c.ctx, c.limits.verdict) != nil {
		if why := context.Cause(c.ctx); errors.As(why, new(*api.Problem)) {
			return why
		}
		return c.ctx.Err()
	}
	if now := c.state.Snapshot().Task(c.task.ID); now == nil || now.StopAs != "" || c.agentLeaves(now) {
		return c.notRunning(c.task.ID, now)
	}
	if errors.Is(err, ErrNoHelper) {
		return &api.Problem{Code: api.CodeNoExec, Task: string(c.task.ID),
			Detail: "the helper that serves calls in the task's container has ended, for example because a program has killed it; submit a new task"}
	}
	c.log.InfoContext(c.ctx, "a call into a container has failed", "task", c.task.ID, "err", err)
	return c.unreachable("the task's machine does not answer, or the connection to it broke. If the machine stays away, the task ends as lost")
}

// silent returns the error for a call that has got no reply in time.
func (c *helperCall) silent() error {
	if now := c.state.Snapshot().Task(c.task.ID); now != nil && now.State == task.Assigned {
		return notReady("it waits for its image, or its machine does not answer")
	}
	return c.unreachable(fmt.Sprintf("the task's machine does not answer, or its container is too busy to reply within %s", c.limits.reply))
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

// refusalCodes has the code for each refusal of a helper. The others are bad requests.
var refusalCodes = map[sandbox.Kind]api.Code{
	sandbox.NoCommand: api.CodeNotFound, sandbox.Conflict: api.CodeKeyConflict, sandbox.TooMany: api.CodeTooMany,
	sandbox.NoProgram: api.CodeNoProgram, sandbox.NotExecutable: api.CodeNotExecutable, sandbox.InputClosed: api.CodeInputClosed,
	sandbox.NoPath: api.CodeNoPath, sandbox.Denied: api.CodePermissionDenied, sandbox.NoSpace: api.CodeNoSpace,
	sandbox.PortClosed: api.CodePortClosed, sandbox.Replaced: api.CodeUnreachable, sandbox.NoProcess: api.CodeNotFound,
}

// problemOfCall converts the error of a call into a container. Nothing that a helper sends is an
// internal error of this node.
func problemOfCall(err error) error {
	var refused *sandbox.Error
	switch {
	case err == nil, errors.As(err, new(*api.Problem)), errors.As(err, new(*task.Error)), errors.Is(err, context.Canceled):
		return err
	case errors.As(err, &refused):
		return &api.Problem{Code: cmp.Or(refusalCodes[refused.Kind], api.CodeBadRequest), Detail: refused.Message}
	case errors.Is(err, context.DeadlineExceeded):
		return &api.Problem{Code: api.CodeUnreachable, Detail: "the task's container has not completed its answer in time"}
	}
	return &api.Problem{Code: api.CodeNoExec, Detail: "the helper in the task's container does not work: " + err.Error()}
}

// sandboxHandle serves a route below a task with the client for that task.
type sandboxHandle func(w http.ResponseWriter, r *http.Request, box sandbox.Client) error

// serve returns the handler that finds the task of the path for next, and converts next's errors.
func (s *sandboxes) serve(next sandboxHandle) handle {
	return func(w http.ResponseWriter, r *http.Request) error {
		box, err := s.find(r, r.PathValue("id"))
		if err == nil {
			removeReadDeadline(w)
			err = problemOfCall(next(w, r, box))
		}
		if err != nil {
			dropBody(w, r)
		}
		return err
	}
}

// dropBody reads the rest of a refused request for a short time, because many clients send all of
// it before they read the answer.
func dropBody(w http.ResponseWriter, r *http.Request) {
	if r.Body == http.NoBody || r.ProtoMajor > 1 {
		return
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(discardTimeout)) // fails only with the writers of tests, which have no deadlines
	if r.Header.Get("Expect") != "" {
		return // reading would ask the client for the body
	}
	if _, err := io.Copy(io.Discard, r.Body); err != nil {
		w.Header().Set("Connection", "close")
		return
	}
	removeReadDeadline(w)
}

// upload passes a request's body of any length to send.
func upload(w http.ResponseWriter, r *http.Request, send func(io.Reader) error) error {
	if r.Header.Get("Content-Encoding") != "" {
		return refusal(api.CodeMediaType, "send the body without Content-Encoding")
	}
	body := &sentBody{from: r.Body, control: http.NewResponseController(w)}
	err := send(body)
	if err != nil && body.err != nil {
		return refusal(api.CodeBadRequest, "the body did not arrive as a whole: "+body.err.Error())
	}
	return err
}
