package sandboxes

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"ecs/control/api/route"
	"ecs/control/api/tunnel"
	"ecs/control/relay"
	"ecs/control/sandbox/pause"
	"ecs/control/state"
	"ecs/control/store/images"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Lifecycle saves, pauses, resumes and forks sandboxes, for all protocols. Its callers have checked who may use the task.
// Each method acts on the task as it is now, and its errors are fit for the caller.
type Lifecycle struct {
	*route.Env
	Dialer *tunnel.Dialer
	Pauses *pause.Service
}

// Pause pauses an idle task, and returns it when that is done. A sandbox that waits for a node after a resume or a move
// has its files saved already, so it only leaves the queue.
func (l *Lifecycle) Pause(ctx context.Context, t *task.Task) (*task.Task, error) {
	t, err := l.currentIdle(ctx, t)
	for err == nil && t.Paused == nil { // it may have been moved or placed meanwhile
		if atRest(t) {
			err = l.Change(ctx, state.PauseWaiting{Task: t.ID, After: t.LastAttempt()}, "pause task "+string(t.ID))
		} else {
			err = l.suspend(ctx, t, task.PauseRequested)
		}
		if err == nil {
			t, err = l.known(t.ID)
		}
		// With auto_resume, a call that has waited for this pause may have ended it already.
		if err == nil && t.Spec.AutoResume && t.ResumeFor > 0 && t.Saved.Cause == task.PauseRequested {
			break
		}
	}
	return unlessLost(t, err)
}

// unlessLost refuses a sandbox that is paused without its latest files, because its caller would take them to be saved.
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
	case t.Moving(): // the request is a repetition
		return t, nil
	default:
		return nil, route.Refusal(api.CodeStale, "the sandbox runs on a node that is not drained, so it could return there: run `ecsctl nodes drain` first")
	}
	if err := l.suspend(ctx, t, task.PauseMove); err != nil {
		return nil, err
	}
	return l.known(t.ID)
}

func (l *Lifecycle) suspend(ctx context.Context, t *task.Task, cause task.PauseCause) error {
	_, err := l.whileRunning(ctx, t, func(t *task.Task) error {
		_, err := l.Pauses.Pause(ctx, t, cause)
		return err
	})
	return err
}

// Resume puts a paused task into the queue, and returns any other idle task as it is. The task's deadline is deadlineIn
// after its new start, but within its run limit; 0 means its total limit.
func (l *Lifecycle) Resume(ctx context.Context, t *task.Task, deadlineIn time.Duration) (*task.Task, error) {
	t, err := l.currentIdle(ctx, t)
	if err != nil || t.Paused == nil {
		return t, err
	}
	if err := l.Submitter.Admission.PermitAgain(t); err != nil {
		return nil, err
	}
	resume := state.ResumeSandbox{Task: t.ID, After: t.LastAttempt(), For: deadlineIn, Repository: l.Policy().Registries.RepositoryOf(t.Spec.Image)}
	var submitter access.Principal
	if key := l.State.Snapshot().Key(t.Submitter()); key != nil {
		submitter.Limits = key.Limits
	}
	resume.Quota = l.Policy().Limits.Quota(submitter)
	if err := l.Change(ctx, resume, "resume task "+string(t.ID)); err != nil {
		return nil, err
	}
	l.Log.InfoContext(ctx, "sandbox resumed", "task", t.ID, "owner", t.Owner)
	return l.known(t.ID)
}

// Commit stores the files of a running or paused sandbox as an image with a full name.
func (l *Lifecycle) Commit(r *route.Request, t *task.Task, name string) (image api.StoredImage, err error) {
	ctx := r.Context()
	r.Details = []slog.Attr{slog.String("image", name)}
	if t, err = l.current(ctx, t); err != nil {
		return image, err
	}
	if err := l.PermitStoredName(r, name); err != nil {
		return image, err
	}
	err = images.Retry(func() error {
		files, err := l.files(ctx, t.ID)
		if err == nil {
			image, err = l.Pauses.Images.Name(ctx, state.ImageName{Owner: t.Owner, Name: name, Digest: files.Digest, CreatedBy: r.Caller.Key, Task: t.ID})
		}
		return err
	})
	return image, err
}

// files returns an image with the present files of a sandbox. Nothing may use that image yet.
func (l *Lifecycle) files(ctx context.Context, id task.ID) (files task.StoredImage, err error) {
	t, err := l.known(id)
	if err != nil {
		return files, err
	}
	committer := images.Committer{Images: l.Pauses.Images, Agents: l.Pauses.Agents}
	saved, err := l.whileRunning(ctx, t, func(t *task.Task) (err error) {
		files, err = committer.Save(ctx, t)
		return err
	})
	if saved != nil {
		return saved.Spec.Stored, nil
	}
	return files, err
}

// whileRunning calls save once a sandbox has started. If a pause or a move has come first, it returns the task, whose
// image then has the files of that moment.
func (l *Lifecycle) whileRunning(ctx context.Context, t *task.Task, save func(*task.Task) error) (saved *task.Task, err error) {
	if err := l.Pauses.Images.Ready(); err != nil {
		return nil, err
	}
	if atRest(t) {
		return t, nil
	}
	running, err := l.Dialer.AwaitStart(ctx, t)
	if err == nil {
		err = save(running)
	}
	if errors.Is(err, relay.ErrSaveBroken) || errors.Is(err, &task.Error{Code: task.CodeStale}) {
		err = l.Dialer.Broken(ctx, running, err)
	}
	if now, _ := l.known(t.ID); err != nil && now != nil && now.EndedSaved(cmp.Or(running, t).LastAttempt()) {
		return now, nil
	}
	return nil, err
}

// atRest reports whether a sandbox has saved files and no container.
func atRest(t *task.Task) bool { return t.State == task.Pending && t.Saved != nil }

func (l *Lifecycle) currentIdle(ctx context.Context, t *task.Task) (*task.Task, error) {
	if !t.Spec.Idle {
		return nil, &task.Error{Code: task.CodeNotIdle, Task: t.ID, Message: "only a sandbox without a program can be paused, resumed, forked or moved, " +
			"because processes are not saved: start one with `ecsctl run --detach --idle IMAGE`. `ecsctl commit` makes such an image from this task's files"}
	}
	return l.current(ctx, t)
}

// current is like known, but sees every change that was made before the request.
func (l *Lifecycle) current(ctx context.Context, t *task.Task) (*task.Task, error) {
	if err := l.State.Sync(ctx); err != nil {
		return nil, err
	}
	l.Policy() // this puts an object store into effect that was set a moment ago
	return l.known(t.ID)
}

// known returns a task as this node knows it, or an error if it has ended.
func (l *Lifecycle) known(id task.ID) (*task.Task, error) {
	t := l.State.Snapshot().Task(id)
	if t == nil || t.Ending() {
		return nil, l.Dialer.NotRunning(id, t)
	}
	return t, nil
}
