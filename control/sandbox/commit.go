package sandbox

import (
	"cmp"
	"context"
	"errors"

	"ecs/control/relay"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Commit stores the files of a running or paused sandbox as an image of its owner. name is the full name.
func (l *Lifecycle) Commit(ctx context.Context, t *task.Task, name, byKey string) (image api.StoredImage, err error) {
	if t, err = l.current(ctx, t); err != nil {
		return image, err
	}
	if err := l.Admission.PermitStoredName(t.Owner, name); err != nil {
		return image, err
	}
	if err := l.TellRollback(ctx, t); err != nil {
		return image, err
	}
	err = l.withFiles(ctx, t, func(files task.StoredImage) (err error) {
		named := state.ImageName{Owner: t.Owner, Name: name, Digest: files.Digest, CreatedBy: byKey, Task: t.ID}
		image, err = l.Images.Name(ctx, named)
		return err
	})
	return image, err
}

// withFiles calls use with an image that has the current files of a running or paused sandbox. If use fails, it may be
// called again; see pause.Service.SaveFor.
func (l *Lifecycle) withFiles(ctx context.Context, t *task.Task, use func(task.StoredImage) error) error {
	saved, err := l.whileRunning(ctx, t, func(t *task.Task) error { return l.pauses.SaveFor(ctx, t, use) })
	if saved != nil {
		return use(saved.Spec.Stored)
	}
	return err
}

// whileRunning calls save once a sandbox has started. If a pause or a move has saved the files already, it returns
// the task instead, and the files are in that task's image.
func (l *Lifecycle) whileRunning(ctx context.Context, t *task.Task, save func(*task.Task) error) (saved *task.Task, err error) {
	if err := l.Images.Ready(); err != nil {
		return nil, err
	}
	if atRest(t) {
		return t, nil
	}
	running, err := l.dialer.AwaitStart(ctx, t)
	if err == nil {
		using, done := context.WithCancel(ctx)
		defer done()
		l.Saves.Use(using, running) // otherwise the idle timeout could end the sandbox while a large image is stored
		err = save(running)
	}
	if errors.Is(err, relay.ErrSaveBroken) || errors.Is(err, &task.Error{Code: task.CodeStale}) {
		err = l.dialer.Broken(ctx, running, err)
	}
	if now, _ := l.known(t.ID); err != nil && now != nil && now.EndedSaved(cmp.Or(running, t).LastAttempt()) {
		return now, nil
	}
	return nil, err
}
