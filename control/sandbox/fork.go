package sandbox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/control/sandbox/pause"
	"ecs/control/store/images"
	"ecs/internal/access"
	"ecs/internal/task"
)

// forksAtOnce is how many copies are submitted concurrently, so that they share Raft log entries.
const forksAtOnce = 10

// ForkRequest asks for copies of a sandbox.
type ForkRequest struct {
	Count      int
	DeadlineIn time.Duration // the copies' total timeout, capped at the run timeout; 0 means the original's total timeout
	Caller     access.Principal
	Key, Trace string // as in intake.Submission
}

// Fork submits copies of an idle task with its present files. If only some are accepted, it returns those and the error. A
// request that repeats an idempotency key returns the copies of the first request, and adds those that are missing.
func (l *Lifecycle) Fork(ctx context.Context, t *task.Task, q ForkRequest) (copies []*task.Task, err error) {
	if t, err = l.currentIdle(ctx, t); err != nil {
		return nil, err
	}
	if err := l.Admission.PermitAgain(t); err != nil {
		return nil, err
	}
	if err := l.TellRollback(ctx, t); err != nil {
		return nil, err
	}
	keys := make([]string, q.Count)
	for i := 0; q.Key != "" && i < q.Count; i++ {
		keys[i] = fmt.Sprintf("%s/fork-%d", q.Key, i+1)
	}
	files, err := l.filesForCopies(ctx, t, keys)
	if err != nil {
		return nil, err
	}
	defer l.release(ctx, t.Owner, files)
	// The copies get the latest allowlist and headers, because the owner may have restricted them during the save and then written secrets.
	if err := l.State.Sync(ctx); err != nil {
		return nil, err
	}
	if now := l.State.Snapshot().Task(t.ID); now != nil {
		t = new(*t)
		t.Spec.AllowHosts, t.Spec.HeaderRules = now.Spec.AllowHosts, now.Spec.HeaderRules
	}
	work, err := l.Admission.ForkOf(t, files.Image, q.DeadlineIn)
	if err != nil {
		return nil, err
	}
	work.Caller, work.Trace, work.Arrived = q.Caller, q.Trace, l.Admission.Now()
	copies, failures := make([]*task.Task, q.Count), make([]error, q.Count)
	var submitting errgroup.Group
	submitting.SetLimit(forksAtOnce)
	for i, key := range keys {
		submitting.Go(func() error {
			one := work
			one.Key = key
			got, err := l.Admission.Accept(ctx, one)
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
	return slices.DeleteFunc(copies, func(t *task.Task) bool { return t == nil }), err
}

// filesForCopies saves the files of a sandbox, unless an earlier try of the same request has done so.
func (l *Lifecycle) filesForCopies(ctx context.Context, t *task.Task, keys []string) (files pause.Files, err error) {
	for _, key := range keys {
		if earlier := l.State.Snapshot().ByKey(t.Owner, key); earlier != nil && earlier.ForkOf == t.ID && !earlier.Ending() && !earlier.OutlivedContainer() {
			return pause.Files{Image: earlier.Spec.Stored}, nil
		}
	}
	err = images.Retry(func() error {
		files, err = l.files(ctx, t.ID)
		return err
	})
	return files, err
}
