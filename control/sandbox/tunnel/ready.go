package tunnel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"ecs/control/codec"
	"ecs/internal/sandbox"
	"ecs/internal/shares"
	"ecs/internal/task"
)

// ReadyWithin is how long the ready command of a template may take to succeed. Clients wait 60 s for a new sandbox.
const ReadyWithin = 45 * time.Second

// maxRestarts is for how many containers one request waits. A short deadline could otherwise pause each before it is ready.
const maxRestarts = 3

// Start says what has become of the start command of a template in one container.
type Start struct {
	// Failure is empty if the container is ready, or has no start command. Its lines after the first have the command's output.
	Failure string
	// EndedAt is when this node has seen the start end. It is zero if the start was over before this node asked.
	EndedAt time.Time
}

// starts remembers the Start of each container for a short time, so that all requests of a node share one call into the container.
type starts struct {
	asking *shares.Turns
	known  sync.Map // from startKey to Start
}

func startKey(t *task.Task) string { return fmt.Sprintf("%s/%d", t.ID, t.LastAttempt()) }

// StartOf waits for the start command in the live attempt of a task. Its errors are those of Client.
func (s *Dialer) StartOf(ctx context.Context, t *task.Task) (Start, error) {
	if !task.IsStoredImage(t.Spec.Image) {
		return Start{}, nil
	}
	key := startKey(t)
	leave, err := s.starts.asking.Await(ctx, key)
	if err != nil {
		return Start{}, err
	}
	defer leave()
	if known, ok := s.starts.known.Load(key); ok {
		return known.(Start), nil
	}
	start, err := s.AskStart(ctx, sandbox.Client{Open: func(ctx context.Context) (io.ReadWriteCloser, error) {
		return s.open(ctx, t, new(reached), atOnce)
	}})
	if err == nil {
		s.starts.known.Store(key, start)
		time.AfterFunc(ReadyWithin, func() { s.starts.known.Delete(key) })
	}
	return start, err
}

// patience says for which containers a call waits until their start command is ready. Only the first container of a sandbox
// that is no fork has a creator, who decides for itself whether to wait.
type patience int

const (
	atOnce       patience = iota
	afterRestart          // it waits in all containers but that first one
	afterStart            // it waits in all containers
)

// waitsFor reports whether a call has to ask for the start command of a task, which need not have a container yet.
func (p patience) waitsFor(t *task.Task) bool {
	a := t.Live()
	switch {
	case p == atOnce, !task.IsStoredImage(t.Spec.Image), !t.Spec.Idle:
		return false
	case p == afterRestart && t.ForkOf == "" && (t.LastAttempt() == 0 || t.IsLive(1)):
		return false
	}
	return a == nil || a.StartedAt.IsZero() || time.Since(a.StartedAt) <= ReadyWithin
}

// AwaitReady waits until a sandbox has a container whose start command is ready or has failed. Like any call, it may resume
// the sandbox. It returns a failure only if the caller has had to wait for it. Later callers can therefore enter the sandbox, and
// repair it. The errors are those of Client.
func (s *Dialer) AwaitReady(ctx context.Context, t *task.Task) (failure string, err error) {
	return s.awaitFailure(ctx, t, afterStart, time.Time{})
}

// AwaitRestart is like AwaitReady, but does not wait for the first container of a sandbox that is no fork. It fails
// with api.CodeNotReady when until has come, unless that is zero.
func (s *Dialer) AwaitRestart(ctx context.Context, t *task.Task, until time.Time) (failure string, err error) {
	return s.awaitFailure(ctx, t, afterRestart, until)
}

func (s *Dialer) awaitFailure(ctx context.Context, t *task.Task, p patience, until time.Time) (failure string, err error) {
	if !p.waitsFor(t) {
		return "", nil
	}
	began := time.Now()
	now, start, err := s.ready(ctx, p, until, func() (*task.Task, error) {
		return s.place(ctx, t, time.Now().Add(s.Limits.Reply), new(reached))
	})
	if err != nil || t.State == task.Running && t.IsLive(now.LastAttempt()) && !start.EndedAt.After(began) {
		return "", err
	}
	return start.Failure, nil
}

// ready returns the task that place returns, once the start command of its live attempt is over. If the attempt ends
// meanwhile, ready calls place again.
func (s *Dialer) ready(ctx context.Context, p patience, until time.Time, place func() (*task.Task, error)) (*task.Task, Start, error) {
	if !until.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadlineCause(ctx, until, errStillStarting)
		defer cancel()
	}
	for try := 1; ; try++ {
		t, err := place()
		if err != nil || !p.waitsFor(t) {
			return t, Start{}, err
		}
		start, err := s.StartOf(ctx, t)
		if err != nil && errors.Is(context.Cause(ctx), errStillStarting) {
			return nil, Start{}, codec.NotReady(errStillStarting.Error())
		}
		if now := s.State.Snapshot().Task(t.ID); ctx.Err() != nil || try == maxRestarts || now == nil || now.IsLive(t.LastAttempt()) {
			return t, start, err
		}
	}
}

var errStillStarting = errors.New("the ready command of its template has not succeeded yet, or its machine does not respond")
