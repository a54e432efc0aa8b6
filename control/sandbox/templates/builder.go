// Package templates builds the templates of E2B's clients. A template is a stored image, and its steps run as commands
// in an ordinary sandbox of its owner.
//
// The control node that has received the recipe does the work, and reports to the replicated state, from which every node
// answers. Each report renews the lease of the build and the deadline of its sandbox, so both end if that node is lost.
package templates

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"ecs/control/sandbox/tunnel"
	"ecs/control/state"
	"ecs/control/store/images"
	"ecs/control/view"
	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/proto/api"
)

const (
	// buildWithin limits a whole build.
	buildWithin = task.LongestBuild
	// A build reports new lines after reportEvery, and otherwise renews its lease after renewEvery.
	reportEvery, renewEvery = time.Second, state.BuildLease / 6
	// endWithin is how long a build tries to record its result. If it cannot, the build fails when its lease expires.
	endWithin = 10 * time.Second
)

var (
	errShutdown = errors.New("the control node that ran the build was stopped: build the template again")
	errTooLong  = fmt.Errorf("the build has taken more than %s, which is the limit: build the image with `ecsctl build` instead", api.Duration(buildWithin))
	errKeyEnded = errors.New("the key that started the build was revoked or changed")
)

// Job is a build that this node has to run.
type Job struct {
	Build  *state.Build
	Recipe Recipe
	Task   *task.Task // the sandbox in which the steps run
	// KeyIsValid reports whether the build's key may still be used.
	KeyIsValid func() bool
}

// Builder runs builds. Its methods may be called concurrently.
type Builder struct {
	State     *view.View
	Dialer    *tunnel.Dialer
	Committer *images.Committer
	Change    func(ctx context.Context, cmd state.Command, what string) error
	Log       *slog.Logger

	mu      sync.Mutex
	closed  bool
	cancels map[*Job]context.CancelCauseFunc
	running sync.WaitGroup
}

// Claim records the recipe of a build. If it returns the build, the caller must call Start or Fail. It returns nil if the build was claimed
// before, or shares the result of an identical build. Other builds may depend on a claimed build, so a client must not be able to cancel
// ctx.
func (b *Builder) Claim(ctx context.Context, start state.StartBuild) (*state.Build, error) {
	start.Runner = rand.Text()
	if err := b.Change(ctx, start, "start the build "+start.ID); err != nil {
		return nil, err
	}
	if build := b.State.Snapshot().Images().Build(start.Owner, start.ID); build.Works() && build.Runner == start.Runner {
		return build, nil
	}
	return nil, nil
}

// Status returns a build and its worker: the build itself, or the build whose result it shares, or nil. Status needs no leader while the
// build runs, because clients poll often and give up at the first error.
func (b *Builder) Status(ctx context.Context, owner, id string, now time.Time) (build, worker *state.Build, err error) {
	find := func() {
		all := b.State.Snapshot().Images()
		if build, worker = all.Build(owner, id), nil; build != nil {
			worker = all.Build(owner, cmp.Or(build.Shares, id))
		}
	}
	if find(); build == nil || build.Status == state.BuildWaiting {
		err = b.State.Sync(ctx)
	} else if worker.Works() && worker.Expired(now) {
		err = b.Change(ctx, state.ExpireBuilds{Owner: owner}, "end a lost build")
	}
	if find(); build == nil && err == nil {
		err = state.ErrNoBuild
	}
	return build, worker, err
}

// Start runs a job in the background, unless the Builder is closed.
func (b *Builder) Start(job *Job) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return &task.Error{Code: task.CodeBusy, Message: errShutdown.Error()}
	}
	if b.cancels == nil {
		b.cancels = make(map[*Job]context.CancelCauseFunc)
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	b.cancels[job] = cancel
	b.running.Go(func() {
		b.run(ctx, cancel, job)
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.cancels, job)
	})
	return nil
}

// Close makes the running builds fail, and waits for their end.
func (b *Builder) Close() {
	b.mu.Lock()
	b.closed = true
	for _, cancel := range b.cancels {
		cancel(errShutdown)
	}
	b.mu.Unlock()
	b.running.Wait()
}

func (b *Builder) run(ctx context.Context, cancel context.CancelCauseFunc, job *Job) {
	defer time.AfterFunc(buildWithin, func() { cancel(errTooLong) }).Stop()
	w := &work{Job: job, client: b.Dialer.Client(job.Task), dialer: b.Dialer, committer: b.Committer, step: BaseStep}
	var reporter sync.WaitGroup
	reporter.Go(func() { cancel(b.keepReporting(ctx, w)) })
	reporter.Go(func() { b.logDownload(ctx, w) })
	digest, err := w.build(ctx)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	select {
	case <-b.State.Stopping: // the shutdown has ended the calls into the sandbox
		if err != nil {
			err = errShutdown
		}
	default:
	}
	cancel(nil)
	reporter.Wait()

	ctx, stop := context.WithTimeout(context.Background(), endWithin)
	defer stop()
	_ = b.report(ctx, w) // recording the result matters more than the last log lines
	end := state.EndBuild{Owner: job.Build.Owner, ID: job.Build.ID, Digest: digest}
	if err != nil {
		end.Failure, end.FailedStep = printable(err.Error(), 2*maxTail), w.step
	}
	b.end(end)
	if err != nil {
		b.Committer.Images.DropUnused(ctx, end.Owner, digest)
	}
}

// Fail ends a build that could not be started.
func (b *Builder) Fail(build *state.Build, why string) {
	b.end(state.EndBuild{Owner: build.Owner, ID: build.ID, Failure: printable(why, maxTail), FailedStep: BaseStep})
}

func (b *Builder) end(end state.EndBuild) {
	ctx, stop := context.WithTimeout(context.Background(), endWithin)
	defer stop()
	if err := b.Change(ctx, end, "end the build "+end.ID); err != nil {
		b.Log.Warn("could not record the end of a build, so it fails when its lease is over", "owner", end.Owner, "build", end.ID, "err", err)
	}
}

// logDownload adds the progress of the base image to the log until the sandbox has started. The pauses grow, because
// each line takes an entry of the Raft log and room that the steps need.
func (b *Builder) logDownload(ctx context.Context, w *work) {
	for pause := 2 * time.Second; wait.Sleep(ctx, pause) == nil; pause = min(pause+time.Second, 30*time.Second) {
		t := b.State.Snapshot().Task(w.Task.ID)
		if t == nil || t.State == task.Running {
			return
		}
		if p := b.State.ImageProgress(ctx, t); p != nil {
			w.log.say("Getting the image: %s.", p)
		}
	}
}

// keepReporting returns when ctx ends, or with the reason why the build must not go on.
func (b *Builder) keepReporting(ctx context.Context, w *work) error {
	for reported := (time.Time{}); w.KeyIsValid(); {
		if _, lines := w.log.unreported(); len(lines) > 0 || time.Since(reported) >= renewEvery {
			if err := b.report(ctx, w); err == nil {
				reported = time.Now()
			} else if errors.Is(err, state.ErrNoBuild) {
				return err
			}
		}
		if err := wait.Sleep(ctx, reportEvery); err != nil {
			return err
		}
	}
	return errKeyEnded
}

func (b *Builder) report(ctx context.Context, w *work) error {
	from, lines := w.log.unreported()
	err := b.Change(ctx, state.ReportBuild{Owner: w.Build.Owner, ID: w.Build.ID, Task: w.Task.ID, From: from, Lines: lines}, "report on the build "+w.Build.ID)
	if err == nil {
		w.log.markReported(len(lines))
	}
	return err
}
