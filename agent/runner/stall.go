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

// firstStall and laterStall are how long the start of an attempt may take before it counts as hanging. The timer
// restarts whenever another task's program starts on this node, because that shows that the node works.
//
// firstStall applies to a task's first attempt, and laterStall to its retries. A retried task may simply be slow to
// start. So laterStall is longer than the timeouts for creating and for starting a container, which are one minute
// each.
const firstStall, laterStall = 20 * time.Second, 90 * time.Second

// probeEvery is how often an attempt checks that the disk still responds, while the attempt waits for its image.
const probeEvery = 5 * time.Second

var errStalled = errors.New("the node's engine or disk hangs, so the container was not started")

// stallWatch is a watchdog timer for the start of an attempt. If the start hangs, the watchdog reports the attempt to
// the leader as interrupted, and keeps the program from starting later. The runner's goroutine cannot do this itself,
// because it may be stuck forever in a system call on a frozen disk.
type stallWatch struct {
	ctx    context.Context // ctx is cancelled when the watchdog gives up on the start.
	cancel context.CancelCauseFunc
	limit  time.Duration
	node   *atomic.Pointer[time.Time] // node holds the time of the latest program start on this node.
	report func()

	mu        sync.Mutex
	timer     *time.Timer
	watching  bool
	permitted bool // permitted is true once the program may have started. The watchdog then no longer fires.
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

// pause suspends the watchdog until resume is called. It is for a step that may take long and has its own time limit.
func (w *stallWatch) pause() (resume func()) {
	w.watch(false)
	return func() { w.watch(true) }
}

// pauseAndProbe suspends the watchdog for a long step, such as an image pull, until resume is called. Unlike pause, it
// still detects a frozen disk, which would block that step forever. It calls the function probe at intervals of
// probeEvery to test the disk. The watchdog runs during each call, so it fires if the call hangs.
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

// permit is called right before the program starts. It returns an error if the watchdog has already given up on the
// start. Otherwise the program may start, and the watchdog no longer fires.
func (w *stallWatch) permit() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.node.Store(new(time.Now()))
	w.permitted = w.ctx.Err() == nil
	return context.Cause(w.ctx)
}

// revoke withdraws the permission to start the program, and restarts the watchdog's timer. The caller must be certain
// that the program has not started.
func (w *stallWatch) revoke() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.permitted = false
	w.timer.Reset(w.limit)
}

// end stops the watchdog. It returns true if the program may have started, that is, if a call of w.permit has succeeded
// and has not been revoked.
func (w *stallWatch) end() (permitted bool) {
	w.watch(false)
	return w.permitted // No lock is needed, because only the calling goroutine writes this field.
}

// reportStall tells the leader that an attempt was interrupted because its start hangs. If the runner recovers and
// reports a second result for the attempt, the leader ignores that result.
func reportStall(cfg *Config, id task.AttemptID, image runtime.Image) {
	cfg.Health.AttemptInterrupted()
	result := resultOf(runtime.Exit{}, notStartedError{errStalled, task.BlameNode})
	result.ImageDigest = image.Digest
	cfg.Reporter.Finished(id, time.Time{}, result, task.Timings{}, time.Now())
}
