package sandboxes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/control/api/route"
	"ecs/control/store/images"
	"ecs/internal/task"
)

// forksAtOnce is how many copies are submitted together, so that they share log entries.
const forksAtOnce = 10

// Fork submits copies of an idle task with its present files. Their total limit is deadlineIn, but within the run limit; 0
// means that of the original. If only some are accepted, it returns those and the error. A request that repeats an
// idempotency key finds the copies of the first one, and adds those that are missing.
func (l *Lifecycle) Fork(r *route.Request, t *task.Task, count int, deadlineIn time.Duration) ([]*task.Task, error) {
	ctx, admission := r.Context(), l.Submitter.Admission
	key, err := r.IdempotencyKey()
	if err != nil {
		return nil, err
	}
	if t, err = l.currentIdle(ctx, t); err != nil {
		return nil, err
	}
	if err := admission.PermitAgain(t); err != nil {
		return nil, err
	}
	keys := make([]string, count)
	for i := 0; key != "" && i < count; i++ {
		keys[i] = fmt.Sprintf("%s/fork-%d", key, i+1)
	}
	files, err := l.filesForCopies(ctx, t, keys)
	if err != nil {
		return nil, err
	}
	defer l.Pauses.Images.DropUnused(ctx, t.Owner, files.Digest)
	// Files that were written after the network was closed must not get the list from before.
	if err := l.State.Sync(ctx); err != nil {
		return nil, err
	}
	if now := l.State.Snapshot().Task(t.ID); now != nil {
		t = new(*t)
		t.Spec.AllowHosts = now.Spec.AllowHosts
	}
	work, err := admission.ForkOf(t, files, deadlineIn)
	if err != nil {
		return nil, err
	}
	work.Caller, work.Trace, work.Arrived = r.Caller, r.Trace, l.Now()
	copies, failures := make([]*task.Task, count), make([]error, count)
	var submitting errgroup.Group
	submitting.SetLimit(forksAtOnce)
	for i, key := range keys {
		submitting.Go(func() error {
			one := work
			one.Key = key
			got, err := admission.Accept(ctx, one)
			copies[i], failures[i] = got.Task, err
			return err
		})
	}
	err = submitting.Wait()
	for _, failure := range failures {
		if errors.Is(failure, &task.Error{Code: task.CodeUnknown}) { // a refusal must not hide that a copy may exist
			err = failure
		}
	}
	copies = slices.DeleteFunc(copies, func(t *task.Task) bool { return t == nil })
	ids := make([]string, len(copies))
	for i, t := range copies {
		ids[i] = string(t.ID)
	}
	r.Details = []slog.Attr{slog.Any("forks", ids)}
	return copies, err
}

// filesForCopies saves the files of a sandbox, unless an earlier try of the same request has done so.
func (l *Lifecycle) filesForCopies(ctx context.Context, t *task.Task, keys []string) (files task.StoredImage, err error) {
	for _, key := range keys {
		if earlier := l.State.Snapshot().ByKey(t.Owner, key); earlier != nil && earlier.ForkOf == t.ID && !earlier.Ending() && earlier.Saved == nil {
			return earlier.Spec.Stored, nil
		}
	}
	err = images.Retry(func() error {
		files, err = l.files(ctx, t.ID)
		return err
	})
	return files, err
}
