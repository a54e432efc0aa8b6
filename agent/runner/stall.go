package runner

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// A start is given up after firstStall, unless other programs on its node have started in that time. Later attempts get
// laterStall, which is above the time limits of the steps, because the task itself may be slow to start.
const firstStall, laterStall = 20 * time.Second, 90 * time.Second

// probeEvery is how often the disk is checked while a start waits for its image.
const probeEvery = 5 * time.Second

var errStalled = errors.New("the node's engine or disk hangs, so the container was not started")

// stallWatch gives up a start that hangs. A system call on a frozen disk never returns, so the watch does not rely on
// the runner's goroutine: it reports the attempt by itself, and keeps its program from starting afterwards.
type stallWatch struct {
	ctx    context.Context // ends when the start is given up
	cancel context.CancelCauseFunc
	limit  time.Duration
	node   *atomic.Pointer[time.Time] // when a program has last started on the node
	report func()

	mu        sync.Mutex
	timer     *time.Timer
	watching  bool
	permitted bool // the program may have started
}

func newStallWatch(ctx context.Context, id task.AttemptID, node *atomic.Pointer[time.Time], report func()) *stallWatch {
	w := &stallWatch{limit: firstStall, node: node, report: report, watching: true}
	if id.Attempt > 1 {
		w.limit = laterStall
	}
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(w.limit, w.expire)
	return w
}

func (w *stallWatch) expire() {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch last := w.node.Load(); {
	case !w.watching || w.permitted || w.ctx.Err() != nil:
	case last != nil && time.Since(*last) < w.limit:
		w.timer.Reset(w.limit - time.Since(*last))
	default:
		w.report()
		w.cancel(errStalled)
	}
}

func (w *stallWatch) watch(on bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.watching = on; on {
		w.timer.Reset(w.limit)
	} else {
		w.timer.Stop()
	}
}

// pause stops the watch during a step that may take long and has a limit of its own.
func (w *stallWatch) pause() (resume func()) {
	w.watch(false)
	return func() { w.watch(true) }
}

// pauseAndProbe is like pause for a step that would hang with the disk. It calls probe after each probeEvery, and
// watches that instead.
func (w *stallWatch) pauseAndProbe(probe func()) (resume func()) {
	w.watch(false)
	ctx, cancel := context.WithCancel(w.ctx)
	done := make(chan struct{})
	probing := time.AfterFunc(probeEvery, func() {
		defer close(done)
		for ; ctx.Err() == nil; _ = wait.Sleep(ctx, probeEvery) {
			w.watch(true)
			probe()
			w.watch(false)
		}
	})
	return func() {
		if cancel(); !probing.Stop() {
			<-done
		}
		w.watch(true)
	}
}

// permit lets the program start, unless the start was given up.
func (w *stallWatch) permit() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.node.Store(new(time.Now()))
	w.permitted = w.ctx.Err() == nil
	return context.Cause(w.ctx)
}

// revoke takes a permit back that has certainly not been used.
func (w *stallWatch) revoke() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.permitted = false
	w.timer.Reset(w.limit)
}

// end ends the watch, and reports whether the program may have started.
func (w *stallWatch) end() (permitted bool) {
	w.watch(false)
	return w.permitted // only the caller's goroutine sets it
}

// reportStall reports a start that hangs. The leader ignores the runner's own report, if that ever comes.
func reportStall(cfg *Config, id task.AttemptID, image runtime.Image) {
	cfg.Health.AttemptInterrupted()
	result := resultOf(runtime.Exit{}, notStartedError{errStalled, task.BlameNode})
	result.ImageDigest = image.Digest
	cfg.Reporter.Finished(id, time.Time{}, result, task.Timings{}, time.Now())
}
