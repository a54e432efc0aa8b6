package e2b

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"ecs/control/api/route"
	"ecs/control/api/tunnel"
	"ecs/control/place"
	"ecs/control/sandbox/templates"
	"ecs/control/state"
	"ecs/internal/task"
)

// startWithin is how long a new sandbox may take to start. Clients wait for 60 s.
const startWithin = 55 * time.Second

// patience is how long a new sandbox waits for free capacity, depending on its outlook. The wait for running programs to
// end is short. Without it, a sandbox would never be placed while a batch keeps refilling the cluster.
var patience = map[place.Outlook]time.Duration{
	place.NoHope:         0,
	place.ProgramMayEnd:  2 * time.Second,
	place.RoomIsComing:   10 * time.Second,
	place.MachineMayCome: 50 * time.Second,
}

const (
	// judgeEvery is how often the outlook of a waiting sandbox is judged.
	judgeEvery = time.Second
	// withdrawn is the reason of a sandbox that is cancelled because it has found no room.
	withdrawn = "cancelled because there was no room for it"
)

// launcher sees submitted sandboxes through to their starts, and removes those that fail.
type launcher struct {
	*route.Env
	Tasks  Backend
	Dialer *tunnel.Dialer
}

func (h *Resource) launcher() launcher { return launcher{h.Env, h.Tasks, h.Dialer} }

// launch is a new sandbox or a fork that has been submitted.
type launch struct {
	task *task.Task
	// isFirst says that this request has created the task, and so may cancel it. A retry with the same idempotency key
	// may only delete the task, after it has finished.
	isFirst bool
	isBase  bool          // it is new, and has a built-in template
	timeout time.Duration // how long it is to live after its start
	due     time.Time     // of its start
}

// awaitLaunch returns the sandbox when it is ready for calls. If it fails, it ends the sandbox.
// It may be called concurrently for one request.
func (h launcher) awaitLaunch(r *route.Request, l launch) (*task.Task, error) {
	t := l.task
	if full := h.awaitRoom(r.Context(), t); full != nil {
		if (l.isFirst || t.State == task.Finished) && !h.withdraw(r, t) {
			return nil, final{full}
		}
		return nil, full
	}
	started, err := h.awaitStart(r, t, l.due)
	if failed, ok := errors.AsType[*Error](err); ok && failed.Status == http.StatusServiceUnavailable && h.mayWithdraw(l) && h.withdraw(r, t) {
		return nil, failed
	}
	if err == nil {
		err = h.started(r, started)
	}
	if err == nil && l.isBase {
		templates.OfferUser(r.Context(), h.Dialer.Client(started))
	}
	if err == nil && l.isFirst {
		started, err = h.restartTimeout(r, started, l.timeout, h.Now().Sub(r.Start))
	}
	if err != nil {
		if l.isFirst {
			h.abandon(r, t)
		}
		return nil, final{err}
	}
	return started, nil
}

// mayWithdraw reports whether no caller can know a sandbox, and no other request waits for it.
func (h launcher) mayWithdraw(l launch) bool {
	now := h.State.Snapshot().Task(l.task.ID)
	return now == nil || (l.isFirst || now.State == task.Finished) && !slices.ContainsFunc(now.Attempts, func(a task.Attempt) bool { return !a.StartedAt.IsZero() })
}

// awaitRoom waits until a sandbox has left the queue. As soon as more waiting is unlikely to help, it returns a
// refusal after which clients try again. It returns nil if the request or this node ends first.
func (h launcher) awaitRoom(ctx context.Context, t *task.Task) *Error {
	began := h.Now()
	now, err := h.State.AwaitTask(ctx, t, route.Wait{Every: judgeEvery}, func(t *task.Task) bool {
		return t.State != task.Pending || t.Paused != nil || h.Now().Sub(began) >= patience[h.State.Outlook(t)]
	})
	// If the task has been deleted, another request with the same idempotency key has withdrawn it. If it is paused without
	// a new attempt, another request has given up its resume.
	if now == nil || err == nil && now.State == task.Pending && (now.Paused == nil || now.LastAttempt() == t.LastAttempt()) || endedForLackOfRoom(now) {
		return h.noRoom(ctx, cmp.Or(now, t), h.Now().Sub(began))
	}
	return nil
}

func endedForLackOfRoom(t *task.Task) bool {
	return t.State == task.Finished && len(t.Attempts) == 0 && (t.Result.Outcome != task.Cancelled || t.Result.Reason == withdrawn)
}

// noRoom returns the error for a sandbox that could not be placed, with the reason.
func (h launcher) noRoom(ctx context.Context, t *task.Task, waited time.Duration) *Error {
	e := &Error{Status: http.StatusServiceUnavailable, RetryAfter: time.Second}
	switch possible, _ := place.Possible(h.State.Snapshot(), t); {
	case !possible: // the nodes may have changed while the sandbox was paused
		e.Message = "no node of the cluster has what this sandbox needs, so ask its operator"
	case !place.AllowedWithout(h.State.Snapshot(), t, (*task.Task).Ending):
		e.Status, e.Message = http.StatusTooManyRequests, "your key has reached a ceiling, so kill a sandbox or try again later"
	case h.State.CanGrow():
		e.Message = "the cluster is full, and no new machine is ready yet, so try again later"
	default:
		e.Message = "the cluster is full, so kill a sandbox, try again later, or ask its operator for more machines or smaller reservations"
	}
	if because, _ := h.State.WhyPending(ctx, t); because != "" {
		e.Message += ": " + because
	}
	if waited >= patience[place.MachineMayCome] {
		// The SDK allows 60 s for all its tries together. This long Retry-After keeps it from starting another try, which
		// would end in a timeout and hide this message from its user.
		e.RetryAfter = 10 * time.Second
	}
	return e
}

// withdraw cancels a sandbox that has found no room or no working node, and deletes its record. That frees its idempotency
// key, so that a repeated request starts afresh. It reports whether the request may be repeated.
func (h launcher) withdraw(r *route.Request, t *task.Task) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), 5*time.Second)
	defer cancel()
	if _, err := h.Tasks.Stop(ctx, t.ID, t.Owner, task.Cancelled, withdrawn, task.NoGrace); err != nil {
		return false
	}
	// The task may have got a node at the last moment, and then takes some time to end.
	now, err := h.State.AwaitTask(ctx, t, route.Wait{ThroughShutdown: true}, nil)
	if err == nil || now == nil {
		err = h.Change(ctx, state.Forget{Tasks: []task.ID{t.ID}}, "delete task "+string(t.ID))
	}
	return err == nil || t.Key == ""
}

// awaitStart waits until a task runs.
func (h launcher) awaitStart(r *route.Request, t *task.Task, due time.Time) (*task.Task, error) {
	now, err := h.State.AwaitTask(r.Context(), t, route.Wait{Until: due}, func(t *task.Task) bool { return t.Ending() || t.State == task.Running })
	switch {
	case lacksImage(now) && t.Spec.Image == h.Policy().E2B.CodeImage:
		return nil, noTemplate(codeTemplate, ", and the image of the setting e2b_code_image cannot be pulled; name any image with Python instead: "+now.Result.Reason)
	case lacksImage(now):
		return nil, noTemplate(t.Spec.Image, ", and no such image can be pulled: "+now.Result.Reason)
	case now != nil && now.Result != nil && (now.Result.Outcome.Infrastructure() || now.Result.Outcome == task.PullTimedOut):
		return nil, &Error{Status: http.StatusServiceUnavailable, RetryAfter: time.Second,
			Message: "the cluster has failed to start the sandbox, so try again: " + now.Result.Reason}
	case now == nil || now.Ending():
		return nil, invalid("the sandbox of the image %s could not be started: %s", t.Spec.Image, h.Dialer.NotRunning(t.ID, now).Detail)
	case errors.Is(err, route.ErrTimeUp) && now.State == task.Pending: // a node has passed it on, and the others are full
		return nil, h.noRoom(r.Context(), now, startWithin)
	case errors.Is(err, route.ErrTimeUp):
		return nil, &Error{Status: http.StatusInternalServerError, Message: fmt.Sprintf(
			"the sandbox has not started within %s: its image may be large; `ecsctl images warm` pulls it in advance", startWithin)}
	}
	return now, err
}

// restartTimeout makes the timeout of a new sandbox count from its start instead of its submission. Moving the deadline
// costs a log entry, so it is skipped if the sandbox would gain less than a second.
func (h launcher) restartTimeout(r *route.Request, t *task.Task, timeout, took time.Duration) (*task.Task, error) {
	mustShorten := timeout < t.Spec.Timeouts.Total
	if !mustShorten && took < time.Second {
		return t, nil
	}
	moved, err := h.Tasks.MoveDeadline(r.Context(), state.MoveDeadline{Task: t.ID, Owner: t.Owner, In: timeout})
	if err != nil && !mustShorten { // the key's ceiling may forbid a later deadline, so keep the old one
		return t, nil
	}
	return moved, err
}

// abandon cancels a sandbox whose id its caller will never learn.
func (h launcher) abandon(r *route.Request, t *task.Task) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), 3*time.Second)
	defer cancel()
	// If Stop fails, the sandbox still ends at its deadline.
	_, _ = h.Tasks.Stop(ctx, t.ID, t.Owner, task.Cancelled, "cancelled because its creation was not completed", task.NoGrace)
}
