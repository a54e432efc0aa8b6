package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/control/state"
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
	if earlier := l.earlierCopy(t, keys); earlier != nil {
		return l.submitCopies(ctx, t, earlier.Spec.Stored, q, keys)
	}
	var refusal error
	err = l.withFiles(ctx, t, func(files task.StoredImage) error {
		copies, refusal = l.submitCopies(ctx, t, files, q, keys)
		switch {
		case len(copies) > 0, errors.Is(refusal, &task.Error{Code: task.CodeUnknown}):
			return nil // Another try could submit the same copies twice.
		case l.State.Snapshot().Images().Blob(t.Owner, files.Digest) == nil:
			return state.ErrLayersMissing
		}
		return refusal
	})
	return copies, cmp.Or(err, refusal)
}

// submitCopies submits one copy of a sandbox for each idempotency key, and returns those that were accepted.
func (l *Lifecycle) submitCopies(ctx context.Context, t *task.Task, files task.StoredImage, q ForkRequest,
	keys []string) ([]*task.Task, error) {
	// The copies get the latest allowlist and headers, because the owner may have restricted them during the save and then written secrets.
	if err := l.State.Sync(ctx); err != nil {
		return nil, err
	}
	if now := l.State.Snapshot().Task(t.ID); now != nil {
		t = new(*t)
		t.Spec.AllowHosts, t.Spec.HeaderRules = now.Spec.AllowHosts, now.Spec.HeaderRules
	}
	work, err := l.Admission.ForkOf(t, files, q.DeadlineIn)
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

// earlierCopy returns a copy that an earlier try of the same request has submitted, and that still has the files of
// that try as its image. It returns nil if there is none.
func (l *Lifecycle) earlierCopy(t *task.Task, keys []string) *task.Task {
	for _, key := range keys {
		earlier := l.State.Snapshot().ByKey(t.Owner, key)
		if earlier != nil && earlier.ForkOf == t.ID && !earlier.Ending() && !earlier.OutlivedContainer() {
			return earlier
		}
	}
	return nil
}
