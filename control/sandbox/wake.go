package sandbox

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"ecs/control/state"
	"ecs/control/view"
	"ecs/internal/task"
	"ecs/proto/api"
)

// clockSkew is how far the clocks of two machines may differ.
const clockSkew = 5 * time.Second

// Wake resumes a sandbox, and waits until it is ready. If there is no room, Wake withdraws its resume, so the
// sandbox stays paused unless another caller has resumed it too. It also stays paused if its start command fails. The
// errors are those of Lifecycle.Resume, or a *StartError.
func (l *Launcher) Wake(ctx context.Context, t *task.Task, timeout time.Duration) (*task.Task, error) {
	id, due, wasPaused := t.ID, time.Now().Add(StartWithin), t.Paused != nil
	atFirst := timeout
	if timeout > 0 { // a short timeout must not end the sandbox, and delete its files, before it is ready
		atFirst = max(timeout, StartWithin)
	}
	own := ownResume{task: id, ticket: rand.Uint64() | 1, first: wasPaused}
	defer l.withdrawResume(ctx, own)
	t, err := l.lifecycle.resume(ctx, t, atFirst, own.ticket)
	if err != nil {
		return nil, err
	}
	if full := l.awaitRoom(ctx, t); full != nil && l.withdrawResume(ctx, own) {
		return nil, full
	}
	resumeIsOver := func(t *task.Task) bool { return t.Ending() || !t.IsResuming() }
	t, err = l.State.AwaitTask(ctx, t, view.Wait{Until: due}, resumeIsOver)
	switch {
	case t == nil || t.Ending():
		return nil, l.dialer.NotRunning(id, t)
	case errors.Is(err, view.ErrTimeUp):
		return nil, &StartError{Cause: SlowResume}
	case err != nil:
		return nil, err
	case t.Paused != nil:
		return nil, &StartError{Cause: StillPaused, Detail: t.Paused.Reason}
	}
	// A client that has given up must not leave a sandbox with a failed start command to its deadline either.
	switch start, err := l.dialer.StartOf(context.WithoutCancel(ctx), t); {
	case errors.Is(err, &api.Problem{Code: api.CodeRestarted}), errors.Is(err, &task.Error{Code: task.CodePaused}):
		return nil, &StartError{Cause: StillPaused, Detail: "a pause or a move has interrupted its start command"}
	case err != nil: // it runs all the same, and its calls wait for the start command
		l.Log.InfoContext(ctx, "cannot find out whether a resumed sandbox is ready", "task", id, "err", err)
	case start.Failure != "" && wasPaused:
		return nil, &StartError{Cause: NotReadyAgain, Detail: l.pauseAgain(ctx, t) + ": " + start.Failure}
	case start.Failure != "": // the request that has resumed the sandbox decides what becomes of it
		return nil, &StartError{Cause: NotReadyAgain, Detail: start.Failure}
	}
	othersNeedLonger := !wasPaused || t.Deadline().Sub(l.Admission.Now()) > atFirst+clockSkew
	if timeout < min(atFirst, t.Spec.Timeouts.Run) && !othersNeedLonger {
		// If this fails, the sandbox only lives a little longer.
		_, _ = l.Tasks.MoveDeadline(ctx, state.MoveDeadline{Task: id, Owner: t.Owner, In: timeout})
	}
	return l.lifecycle.known(id)
}

// ownResume identifies the resume of one call.
type ownResume struct {
	task   task.ID
	ticket uint64 // is never 0
	first  bool   // the call has found the sandbox paused
}

// withdrawResume takes back a call's resume if the sandbox does not run yet. Otherwise the sandbox would start when
// nobody expects that, and its timeout might end it. withdrawResume returns false if the sandbox has got a node.
func (l *Launcher) withdrawResume(ctx context.Context, own ownResume) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	sn := l.State.Snapshot()
	var withdraw state.Command
	switch t := sn.Task(own.task); {
	case t == nil || !t.IsResuming():
	case slices.Contains(t.ResumeTickets, own.ticket):
		withdraw = state.WithdrawResume{Task: t.ID, Ticket: own.ticket}
	case sn.LogVersion() < state.LogVersionCallers && own.first: // Such a log does not know the later callers.
		withdraw = state.PauseWaiting{Task: t.ID, After: t.LastAttempt()}
	}
	if withdraw != nil {
		if err := l.Change(ctx, withdraw, "withdraw the resume of task "+string(own.task)); err != nil {
			l.Log.WarnContext(ctx, "a sandbox whose resume was refused stays in the queue",
				"task", own.task, "err", err)
		}
	}
	t := l.State.Snapshot().Task(own.task)
	return t == nil || t.Live() == nil
}

// Extend moves a sandbox's deadline to the given duration from now, unless the deadline is already later. It caps the duration at the run
// timeout instead of failing, because E2B's clients send a timeout whenever they connect.
func (l *Launcher) Extend(ctx context.Context, t *task.Task, in time.Duration) (*task.Task, error) {
	left := t.Spec.Timeouts.Run - clockSkew
	if a := t.Live(); a != nil && !a.StartedAt.IsZero() {
		left -= l.Admission.Now().Sub(a.StartedAt)
	}
	return l.Tasks.MoveDeadline(ctx, state.MoveDeadline{Task: t.ID, Owner: t.Owner, In: min(in, max(time.Millisecond, left)), OnlyLater: true})
}
