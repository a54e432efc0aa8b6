package sandbox

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"ecs/control/sandbox/tunnel"
	"ecs/internal/sandbox"
	"ecs/internal/task"
)

// notReadyReason is the reason that is recorded when a fork is cancelled for its start command.
const notReadyReason = "cancelled because the start command of its template has failed"

// AwaitCopies waits for the start commands of the copies that one fork has made, if their template has one. It cancels
// each copy whose start command fails, and returns the others together with an error that has api.CodeStartCommand.
// It does not wait for a copy that finds no room or starts slowly. The first calls into that copy wait instead.
func (l *Launcher) AwaitCopies(ctx context.Context, copies []*task.Task) (kept []*task.Task, err error) {
	if len(copies) == 0 || !l.mayHaveStartCommand(ctx, copies[0]) {
		return copies, nil
	}
	failures := make([]error, len(copies))
	var all sync.WaitGroup
	for i, t := range copies {
		all.Go(func() { failures[i] = l.awaitCopy(ctx, t) })
	}
	all.Wait()
	for i, t := range copies {
		if failures[i] != nil {
			err = failures[i]
		} else {
			kept = append(kept, t)
		}
	}
	return kept, err
}

// mayHaveStartCommand looks into the saved image of a fork. It returns true if the image cannot be read.
func (l *Launcher) mayHaveStartCommand(ctx context.Context, t *task.Task) bool {
	if !task.IsStoredImage(t.Spec.Image) {
		return false
	}
	env, err := l.Images.Env(ctx, t.Owner, t.Spec.Stored.Digest)
	return err != nil || slices.ContainsFunc(env, func(variable string) bool {
		name, script, _ := strings.Cut(variable, "=")
		return name == sandbox.OnStartVariable && script != ""
	})
}

// awaitCopy returns an error only if the start command of a copy has failed.
func (l *Launcher) awaitCopy(ctx context.Context, t *task.Task) error {
	if t.StopReason == notReadyReason || t.Result != nil && t.Result.Reason == notReadyReason {
		return startCommandProblem(t.ForkOf, "the copy was cancelled", "an earlier try of the request has failed")
	}
	due := time.Now().Add(StartWithin)
	if t.OutlivedContainer() {
		return nil
	}
	if full := l.awaitRoom(ctx, t); full != nil {
		return nil
	}
	started, err := l.awaitStart(ctx, t, due)
	if err != nil {
		return nil
	}
	// A repeated request may find a copy that has run for long. Its owner may have worked in it since.
	if time.Since(started.Live().StartedAt) > tunnel.ReadyWithin {
		return nil
	}
	failed, ok := errors.AsType[*StartError](l.awaitReady(ctx, started))
	if !ok {
		return nil
	}
	// If Stop fails, the copy still ends at its deadline.
	_, _ = l.Tasks.Stop(ctx, t.ID, t.Owner, task.Cancelled, notReadyReason, task.NoGrace)
	return startCommandProblem(t.ForkOf, "the copy was cancelled", failed.Detail)
}
