package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ecs/control/auth/revoked"
	"ecs/control/sandbox/pause"
	"ecs/control/sandbox/tunnel"
	"ecs/control/state"
	"ecs/control/view"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Lifecycle pauses, resumes, moves, commits and forks sandboxes. Each method acts on the current version of its task.
type Lifecycle struct {
	*Config
	dialer *tunnel.Dialer
	pauses *pause.Service
}

// Pause pauses an idle task, and returns it when that is done. A sandbox that waits for a node after a resume or a move
// has its files saved already, so it only leaves the queue. If the sandbox has lost changes, it is kept, but the error
// has task.CodePaused. If its machine does not respond, the pause fails, but the last save is kept.
func (l *Lifecycle) Pause(ctx context.Context, t *task.Task) (*task.Task, error) {
	paused, err := l.pause(ctx, t)
	if isMachineFault(err) {
		_ = l.keepLastSave(ctx, t.ID, false) // The caller gets the error of the pause in any case.
	}
	return unlessLost(paused, err)
}

// Keep is like Pause, for callers who would end a sandbox whose pause fails. It also succeeds if the sandbox has gone
// back to its last save, or if it has a save and its machine does not respond. In the second case, the sandbox is
// paused as soon as the machine responds, or else goes back to that save. TellRollback reports any loss later.
func (l *Lifecycle) Keep(ctx context.Context, t *task.Task) (*task.Task, error) {
	paused, err := l.pause(ctx, t)
	if err == nil {
		return paused, nil
	}
	now, ended := l.known(t.ID)
	switch {
	case ended != nil:
		return nil, err
	case atRest(now): // The container was lost during the pause.
		return l.pause(ctx, now)
	case !isMachineFault(err):
		return nil, err
	}
	if failed := l.keepLastSave(ctx, t.ID, true); failed != nil {
		return nil, err
	}
	return l.known(t.ID)
}

// isMachineFault reports whether the pause of an unfinished sandbox has failed because its machine does not respond,
// has not started the container yet, or is shutting down.
func isMachineFault(err error) bool {
	codes := []api.Code{api.CodeUnreachable, api.CodeNotReady, api.CodeNotRunning}
	p, ok := errors.AsType[*api.Problem](err)
	return ok && slices.Contains(codes, p.Code) || errors.Is(err, pause.ErrUnreported)
}

// keepLastSave proposes state.KeepLastSave, and fails if the sandbox has no container or no save.
func (l *Lifecycle) keepLastSave(ctx context.Context, id task.ID, pauseLater bool) error {
	t, err := l.known(id)
	if err != nil {
		return err
	}
	if t.Live() == nil || t.Saved == nil || l.State.Snapshot().LogVersion() < state.LogVersionCallers {
		return errors.ErrUnsupported
	}
	keep := state.KeepLastSave{AttemptID: t.Live().AttemptID(t.ID), PauseLater: pauseLater}
	return l.Change(ctx, keep, "keep the last save of task "+string(t.ID))
}

// pause is like Pause, but also succeeds if the loss of its container has paused the sandbox.
func (l *Lifecycle) pause(ctx context.Context, t *task.Task) (*task.Task, error) {
	t, err := l.currentIdle(ctx, t)
	for err == nil && (t.Paused == nil || state.NeedsConfirmation(t)) { // it may have been moved or placed meanwhile
		if atRest(t) {
			err = l.Change(ctx, state.PauseWaiting{Task: t.ID, After: t.LastAttempt()}, "pause task "+string(t.ID))
		} else {
			err = l.suspend(ctx, t, task.PauseRequested)
		}
		if err == nil {
			t, err = l.known(t.ID)
		}
		// With auto_resume, a call that was blocked by this pause may already have resumed the sandbox.
		if err == nil && t.Spec.AutoResume && t.ResumeFor > 0 && t.Saved.Cause == task.PauseRequested {
			break
		}
	}
	return t, err
}

// unlessLost returns an error if a sandbox was paused by the loss of its node. Its latest files are gone, and a success
// would tell the caller that they are saved.
func unlessLost(t *task.Task, err error) (*task.Task, error) {
	if err == nil && t.Paused != nil && t.Paused.Cause == task.PauseLost {
		return nil, state.ErrPaused(t)
	}
	return t, err
}

// Move takes an idle task from its node, which must be drained or leaving. A task without a node stays as it is.
func (l *Lifecycle) Move(ctx context.Context, t *task.Task) (*task.Task, error) {
	t, err := l.currentIdle(ctx, t)
	if err != nil || t.Live() == nil {
		return unlessLost(t, err)
	}
	switch n := l.State.Snapshot().Node(t.Live().Node); {
	case n != nil && (n.Drain || n.IsLeaving()):
	case t.Moving(): // an earlier request has already started the move
		return t, nil
	default:
		return nil, &task.Error{Code: task.CodeStale, Message: "the sandbox runs on a node that is not drained, so it could return there: run `ecsctl nodes drain` first"}
	}
	if err := l.suspend(ctx, t, task.PauseMove); err != nil {
		return nil, err
	}
	return l.known(t.ID)
}

func (l *Lifecycle) suspend(ctx context.Context, t *task.Task, cause task.PauseCause) error {
	_, err := l.whileRunning(ctx, t, func(t *task.Task) error {
		if cause == task.PauseRequested {
			if err := l.notePauseAsked(ctx, t); err != nil {
				return err
			}
		}
		_, err := l.pauses.Pause(ctx, t, cause)
		return err
	})
	return err
}

// notePauseAsked proposes state.NotePauseAsked for a task with a live attempt.
func (l *Lifecycle) notePauseAsked(ctx context.Context, t *task.Task) error {
	if t.PauseAskedFor == t.LastAttempt() || l.State.Snapshot().LogVersion() < state.LogVersionCleanUps {
		return nil
	}
	return l.Change(ctx, state.NotePauseAsked{AttemptID: t.Live().AttemptID(t.ID)}, "pause task "+string(t.ID))
}

// Resume puts a paused task into the queue. If the task is not paused, Resume only makes sure that no earlier request
// pauses it; see task.Task.NotesResume. deadlineIn is the time from the task's new start to its deadline, and is capped
// at the run timeout. If deadlineIn is 0, the task's total timeout is used. If several callers resume the task before
// it starts, the latest deadline applies.
func (l *Lifecycle) Resume(ctx context.Context, t *task.Task, deadlineIn time.Duration) (*task.Task, error) {
	return l.resume(ctx, t, deadlineIn, 0)
}

// resume is Resume with a ticket; see state.ResumeSandbox.
func (l *Lifecycle) resume(ctx context.Context, t *task.Task, deadlineIn time.Duration,
	ticket uint64) (*task.Task, error) {
	t, err := l.currentIdle(ctx, t)
	if err == nil && (t.Paused != nil || t.NotesResume()) {
		t, err = l.proposeResume(ctx, t, deadlineIn, ticket)
	}
	if err != nil {
		return nil, err
	}
	wanted := min(cmp.Or(deadlineIn, t.Spec.Timeouts.Total), t.Spec.Timeouts.Run)
	if !t.IsResuming() || t.ResumeFor >= wanted {
		return t, nil
	}
	if err := l.postponeDeadline(ctx, t, wanted); err != nil {
		return nil, err
	}
	return l.known(t.ID)
}

// postponeDeadline moves a sandbox's deadline to the given duration from now, or from its start if it is resuming. A
// later deadline stays.
func (l *Lifecycle) postponeDeadline(ctx context.Context, t *task.Task, in time.Duration) error {
	move := state.MoveDeadline{Task: t.ID, Owner: t.Owner, In: in, OnlyLater: true}
	return l.Change(ctx, move, "move the deadline of task "+string(t.ID))
}

// proposeResume proposes state.ResumeSandbox, and returns the task afterwards.
func (l *Lifecycle) proposeResume(ctx context.Context, t *task.Task, deadlineIn time.Duration,
	ticket uint64) (*task.Task, error) {
	if t.State == task.Pending {
		if why := revoked.WhyTask(l.State.Snapshot(), t); why != "" {
			message := "the sandbox keeps its files, but cannot be started again: " + why
			return nil, &task.Error{Code: task.CodeForbidden, Task: t.ID, Message: message}
		}
		if err := l.Admission.PermitAgain(t); err != nil {
			return nil, err
		}
	}
	resume := state.ResumeSandbox{Task: t.ID, After: t.LastAttempt(), For: deadlineIn, Ticket: ticket}
	resume.Repository = l.Admission.Policy().Registries.RepositoryOf(t.Spec.Image)
	var submitter access.Principal
	if key := l.State.Snapshot().Key(t.Submitter()); key != nil {
		submitter.Limits = key.Limits
	}
	resume.Quota = l.Admission.Policy().Limits.Quota(submitter)
	if err := l.Change(ctx, resume, "resume task "+string(t.ID)); err != nil {
		return nil, err
	}
	l.Log.InfoContext(ctx, "sandbox resumed", "task", t.ID, "owner", t.Owner)
	return l.known(t.ID)
}

// ResumeAndWait is like Resume, but also extends the deadline of a sandbox that was not paused. It returns the task as soon as the task
// runs. If the duration in the parameter wait passes first, it returns the task in its current state.
func (l *Lifecycle) ResumeAndWait(ctx context.Context, t *task.Task, in, wait time.Duration) (*task.Task, error) {
	if err := l.CheckDeadline(t, in); err != nil {
		return nil, err
	}
	t, err := l.Resume(ctx, t, in)
	// The deadline stays if Resume has just set it, or if it is already as late as the run timeout allows.
	if err == nil && in > t.ResumeFor && (t.State != task.Running || t.Deadline().Sub(t.Live().PlacedAt) < t.Spec.Timeouts.Run) {
		err = l.postponeDeadline(ctx, t, in)
	}
	if err != nil {
		return nil, err
	}
	now, err := l.State.AwaitTask(ctx, t, view.Wait{Until: time.Now().Add(wait)}, func(t *task.Task) bool { return t.State == task.Running || t.Paused != nil })
	switch {
	case err != nil && !view.GaveUp(err):
		return nil, err
	case now.Ending():
		return nil, l.dialer.NotRunning(t.ID, now)
	case now.Paused != nil:
		return nil, state.ErrPaused(now)
	}
	return now, nil
}

// CheckDeadline refuses a deadline that is beyond the run limit of a sandbox and its forks.
func (l *Lifecycle) CheckDeadline(t *task.Task, in time.Duration) error {
	run := state.WithinCeilings(t.Spec, l.State.Snapshot().CeilingsOf(t.Owner)).Timeouts.Run
	if in <= run || !t.Spec.Idle {
		return nil
	}
	return &task.Error{Code: task.CodeInvalidTask, Message: fmt.Sprintf("the deadline can be at most %s from now, because of the sandbox's run timeout or its owner's quota", api.Duration(run))}
}

// atRest reports whether a sandbox has saved files and no container.
func atRest(t *task.Task) bool { return t.State == task.Pending && t.Saved != nil }

// currentIdle is like current, but also refuses a task that has a program.
func (l *Lifecycle) currentIdle(ctx context.Context, t *task.Task) (*task.Task, error) {
	t, err := l.current(ctx, t)
	if err != nil || t.Spec.Idle {
		return t, err
	}
	message := "only a sandbox without a program can be paused, resumed, forked or moved, " +
		"because processes are not saved: start one with `ecsctl run --detach --idle IMAGE`"
	if t.Spec.Exec {
		message += ". `ecsctl commit` makes such an image from this task's files"
	}
	return nil, &task.Error{Code: task.CodeNotIdle, Task: t.ID, Message: message}
}

// current is like known, but sees every change that was made before the request.
func (l *Lifecycle) current(ctx context.Context, t *task.Task) (*task.Task, error) {
	if err := l.State.Sync(ctx); err != nil {
		return nil, err
	}
	return l.known(t.ID)
}

// known returns a task from this node's copy of the state, or an error if the task has ended or is being stopped.
func (l *Lifecycle) known(id task.ID) (*task.Task, error) {
	t := l.State.Snapshot().Task(id)
	if t == nil || t.Ending() {
		return nil, l.dialer.NotRunning(id, t)
	}
	return t, nil
}
