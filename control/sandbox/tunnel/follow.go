package tunnel

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"ecs/control/codec"
	"ecs/control/place"
	"ecs/control/state"
	"ecs/control/view"
	"ecs/internal/sandbox"
	"ecs/internal/task"
)

// followingCall is the stream of one call. If a pause, a move or a failed start ends the attempt before the request has reached the
// container, the request goes to the next attempt.
type followingCall struct {
	dialer  *Dialer
	ctx     context.Context
	cancel  context.CancelFunc
	due     time.Time // of the first reply
	reached *reached
	waits   patience

	mu          sync.Mutex // keeps Close from missing a new helperCall
	*helperCall            // changes only in the first Read
}

// reached records which attempt a client's earlier call has reached. The client's later calls continue the work of that call, such as a
// command, so they must not go to a later attempt.
type reached struct {
	attempt      atomic.Int64 // the number of the attempt that has answered, or 0
	perhapsSince time.Time    // zero unless the client comes from Dialer.Repeating
}

// target returns the task once the call can go to its live attempt, and the start command there is over.
func (c *followingCall) target(t *task.Task) (*task.Task, error) {
	if err := c.checkRestart(t); err != nil {
		return nil, err
	}
	now, _, err := c.dialer.ready(c.ctx, c.waits, c.due, func() (*task.Task, error) { return c.dialer.place(c.ctx, t, c.due, c.reached) })
	if least := c.dialer.Limits.Reply / 4; err == nil && c.waits.waitsFor(now) && time.Until(c.due) < least {
		c.due = time.Now().Add(least) // the start command has used up the time for the reply
	}
	return now, err
}

// checkRestart reports a failed start command to a call that was meant for a container which has ended. Handlers ask
// for such a failure before they make a call, but a node that lags does not know then that the sandbox restarts.
func (c *followingCall) checkRestart(t *task.Task) error {
	now := c.dialer.State.Snapshot().Task(t.ID)
	if c.waits != afterRestart || t.State != task.Running || now == nil || now.IsLive(t.LastAttempt()) {
		return nil
	}
	if !c.waits.waitsFor(now) || c.reached.hasEnded(now) || now.RolledBackSince(t) { // Dialer.place decides these.
		return nil
	}
	return c.dialer.CheckRestart(c.ctx, now, c.due)
}

// place returns the task once it has an attempt for a call. A request does not continue through a rollback, because its
// caller counts on the files that were lost.
func (s *Dialer) place(ctx context.Context, t *task.Task, due time.Time, earlier *reached) (*task.Task, error) {
	if now := s.State.Snapshot().Task(t.ID); now != nil && (earlier.hasEnded(now) || now.RolledBackSince(t)) {
		return nil, s.NotRunning(t.ID, now)
	}
	now, err := s.placed(ctx, t, due)
	if err == nil && (earlier.hasEnded(now) || now.RolledBackSince(t)) {
		return nil, s.NotRunning(t.ID, now)
	}
	return now, err
}

// open waits until the task has an attempt, and returns a stream that connects to the attempt on the first Read.
func (s *Dialer) open(ctx context.Context, t *task.Task, earlier *reached, waits patience) (*followingCall, error) {
	if sandbox.IsPassive(ctx) { // a health check must not hang while the sandbox starts
		waits = atOnce
	}
	c := &followingCall{dialer: s, due: time.Now().Add(s.Limits.Reply), reached: earlier, waits: waits}
	c.ctx, c.cancel = context.WithCancel(ctx)
	t, err := c.target(t)
	if err != nil {
		c.cancel()
		return nil, err
	}
	c.helperCall = s.callTo(c.ctx, t, c.due)
	return c, nil
}

// Read implements io.Reader.
func (c *followingCall) Read(p []byte) (int, error) {
	for {
		n, err := c.helperCall.Read(p)
		if err == nil {
			c.reached.attempt.Store(int64(c.task.LastAttempt()))
		}
		if err == nil || !c.missed() {
			return n, err
		}
		if err := c.redirect(); err != nil {
			return 0, err
		}
	}
}

func (c *followingCall) redirect() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.helperCall
	old.Close()
	t, err := c.target(old.task)
	if err = cmp.Or(err, c.ctx.Err()); err != nil {
		return err
	}
	c.helperCall = c.dialer.callTo(c.ctx, t, c.due)
	_, err = old.request.WriteTo(c.helperCall)
	return err
}

// Close abandons the call, and ends reads and writes that are in progress.
func (c *followingCall) Close() error {
	c.cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.helperCall.Close()
}

// hopelessAfter is how long a call waits for a pending task for which no capacity is expected. The task stays queued.
const hopelessAfter = 2 * time.Second

// placed returns the task once calls can go to its live attempt. It resumes a paused sandbox that has auto-resume enabled.
func (s *Dialer) placed(ctx context.Context, t *task.Task, due time.Time) (*task.Task, error) {
	now, err := s.awaitAttempt(ctx, t, due)
	if err != nil || now.Paused == nil {
		return now, err
	}
	if err := s.State.Sync(ctx); err != nil { // it may have been resumed through another node
		return nil, err
	}
	if now = s.State.Snapshot().Task(t.ID); now != nil && s.mayResume(ctx, now) {
		if _, err := s.Resume(ctx, now, 0); err != nil {
			return nil, err
		}
	}
	if now, err = s.awaitAttempt(ctx, t, due); err == nil && now.Paused != nil {
		return nil, state.ErrPaused(now)
	}
	return now, err
}

type visitorKey struct{}

// AsVisitor marks the calls of a context as those of a visitor to the HTTP address of a port.
func AsVisitor(ctx context.Context) context.Context {
	return context.WithValue(ctx, visitorKey{}, true)
}

// mayResume reports whether a call resumes its sandbox.
func (s *Dialer) mayResume(ctx context.Context, t *task.Task) bool {
	if !t.ResumesOnCall() {
		return false
	}
	switch t.Paused.Cause {
	case task.PauseResumeFailed: // A client that retries its call at once would otherwise never see the reason.
		return time.Since(t.Paused.Since) > s.Limits.Agent
	case task.PauseDeadline, task.PauseIdle: // A crawler or an open browser tab must not keep a forgotten sandbox alive.
		return !task.PausedUnasked(t) || ctx.Value(visitorKey{}) == nil
	}
	return true
}

// awaitAttempt waits until a task accepts calls or is paused, and returns the task.
func (s *Dialer) awaitAttempt(ctx context.Context, t *task.Task, due time.Time) (*task.Task, error) {
	began := time.Now()
	now, err := s.State.AwaitTask(ctx, t, view.Wait{Until: due, Every: hopelessAfter}, func(t *task.Task) bool {
		return t.Ending() || t.Paused != nil || takesCalls(t) ||
			t.State == task.Pending && time.Since(began) >= hopelessAfter && s.State.Outlook(t) == place.NoHope
	})
	switch {
	case now == nil || now.Ending():
		return nil, s.NotRunning(t.ID, now)
	case now.Paused != nil:
		return now, nil
	case takesCalls(now):
		return now, s.machineLost(now)
	case err != nil && !errors.Is(err, view.ErrTimeUp):
		return nil, err
	case now.Live() != nil && now.Recovery == task.RecoverySought:
		return nil, codec.NotReady("the cluster was restored or recovered, and its agent has not joined yet")
	case now.Live() != nil:
		return nil, codec.NotReady("it waits for its saved files, or its machine does not respond")
	}
	why, _ := s.State.WhyPending(ctx, now)
	return nil, codec.NotReady("it waits for a node: " + cmp.Or(why, "the reason is not known"))
}

// takesCalls reports whether calls may go to a task's agent, which learns of the start before this node does. A resumed sandbox gets no
// calls until its start is in the Raft log, because until then a lost attempt is retried as if it had never run. The
// attempt of a sought sandbox has an ID that no agent knows.
func takesCalls(t *task.Task) bool {
	return t.Recovery != task.RecoverySought && (t.State == task.Running || t.State == task.Assigned && (t.Saved == nil || t.SavedWhileRunning()))
}
