package sandbox

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"ecs/control/sandbox/tunnel"
	"ecs/internal/task"
	"ecs/proto/api"
)

// pauseAgainWithin is how long the pause after a failed start command may take.
const pauseAgainWithin = 5 * time.Minute

// AwaitRestart waits for the start command of a sandbox that an automatic resume, a move or a rollback gives a new container. If
// that command fails meanwhile, the error has api.CodeStartCommand, and the request must fail with it before it has any effect.
// See tunnel.Dialer.AwaitRestart for until.
func (l *Launcher) AwaitRestart(ctx context.Context, t *task.Task, until time.Time) error {
	if t.Paused != nil { // It may have been resumed through another node, and must then not be paused again.
		var err error
		if t, err = l.lifecycle.current(ctx, t); err != nil {
			return err
		}
	}
	failure, err := l.dialer.AwaitRestart(ctx, t, until)
	if err != nil || failure == "" {
		return err
	}
	outlook := "it runs with its files, and this call has had no effect, so you can repeat the call"
	if t.Paused != nil && !t.Spec.PauseAtDeadline {
		outlook = l.pauseAgain(ctx, t)
	}
	return startCommandProblem(t.ID, outlook, failure)
}

// ResumeUntilReady is like Lifecycle.ResumeAndWait, but also waits for the start command of the sandbox's template.
// starting is true if the sandbox runs, and wait has ended before that command. If the command fails, the error has
// api.CodeStartCommand, and a sandbox that was paused is paused again.
func (l *Launcher) ResumeUntilReady(ctx context.Context, t *task.Task, in, wait time.Duration) (now *task.Task,
	starting bool, err error) {
	until := time.Now().Add(wait)
	before, err := l.lifecycle.currentIdle(ctx, t)
	if err != nil {
		return nil, false, err
	}
	now, err = l.lifecycle.ResumeAndWait(ctx, before, in, wait)
	if err != nil || now.State != task.Running {
		return now, false, err
	}
	failure, err := l.dialer.AwaitRestart(ctx, before, until)
	switch {
	case errors.Is(err, &api.Problem{Code: api.CodeNotReady}):
		return now, true, nil
	case err != nil:
		return nil, false, tunnel.Problem(err)
	case failure == "":
		return now, false, nil
	case before.Paused == nil: // The request that has resumed the sandbox decides what becomes of it.
		return nil, false, startCommandProblem(t.ID, "it keeps its files", failure)
	default:
		return nil, false, startCommandProblem(t.ID, l.pauseAgain(ctx, now), failure)
	}
}

// startCommandProblem returns the error for a failed start command. outlook says what has become of the sandbox.
func startCommandProblem(id task.ID, outlook, failure string) error {
	return &api.Problem{Code: api.CodeStartCommand, Task: string(id),
		Detail: fmt.Sprintf("the template has not become ready (%s): %s", outlook, failure)}
}

// Join waits for the start command of a sandbox that another request is starting. If that command fails meanwhile, it returns
// a *StartError. It ignores all other errors, because they do not keep a caller from connecting.
func (l *Launcher) Join(ctx context.Context, t *task.Task) error {
	if failure, _ := l.dialer.AwaitReady(ctx, t); failure != "" {
		return &StartError{Cause: NotReadyAgain, Detail: failure}
	}
	return nil
}

// pauseAgain undoes a resume whose start command has failed. The caller gets an error, so it would neither pause the sandbox nor
// expect its deadline to delete the files. pauseAgain returns what the caller has to know about them.
func (l *Launcher) pauseAgain(ctx context.Context, t *task.Task) string {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), pauseAgainWithin)
	defer cancel()
	if now, err := l.lifecycle.known(t.ID); err == nil && now.Paused == nil {
		_, _ = l.Extend(ctx, now, pauseAgainWithin) // if the deadline stays, the pause usually still comes first
	}
	if _, err := l.lifecycle.Pause(ctx, t); err != nil {
		l.Log.WarnContext(ctx, "cannot pause a sandbox whose start command has failed", "task", t.ID, "err", err)
		return fmt.Sprintf("pausing it again has failed, so run `ecsctl pause %s` before its timeout to keep its files", t.ID)
	}
	return fmt.Sprintf("it is paused again with its files, and `ecsctl resume --ignore-start %s` lets you in to repair it", t.ID)
}

// WhyNoServer returns a sentence for a closed port if the start command of the sandbox has failed, and "" otherwise. The sentence
// lacks the command's output, because that may have secrets which are not meant for visitors.
func (l *Launcher) WhyNoServer(ctx context.Context, id task.ID) string {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // the ready command may hang
	defer cancel()
	t := l.State.Snapshot().Task(id)
	if t == nil || t.Live() == nil || !t.Spec.Idle {
		return ""
	}
	start, err := l.dialer.StartOf(ctx, t)
	if err != nil || start.Failure == "" {
		return ""
	}
	summary, _, _ := strings.Cut(start.Failure, "\n")
	return "The template has not become ready: " + summary + ". The output is in the sandbox's file /tmp/ecs-start.log"
}
