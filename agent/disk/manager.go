package disk

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// Config holds the settings of New.
type Config struct {
	// DataDir is a directory on the disk that has the agent's journal, input files and copies for saves.
	DataDir string
	// Measure samples a disk. The default is the function Measure.
	Measure func(dir string) (Sample, bool)
	Log     *slog.Logger
}

// Node is what a running Manager observes and controls.
type Node struct {
	// EngineDirs returns the directory with the files of containers and images, and the engine's other directory.
	// Both are empty while they are unknown.
	EngineDirs func() (containers, other string)
	// Attempts returns the attempts whose containers have not been removed yet. It fails only when the agent stops.
	Attempts func() (map[task.AttemptID]*Attempt, error)
	// Cache is optional. Without it, no image is removed.
	Cache Cache
	// SetUnhealthy is called with the reason when the node has to stop taking tasks, and with "" when it may take tasks
	// again. It must not block.
	SetUnhealthy func(reason string)
}

// Manager watches the disks of an agent. Its methods are safe for concurrent use. Those with a context wait until Run
// has been called.
type Manager struct {
	cfg            Config
	calls          chan func(*loop)
	stopped        chan struct{}
	queuedOwners   atomic.Pointer[[]string]
	removalsNeeded atomic.Pointer[chan struct{}] // see RemovalsNeeded
}

// New returns a Manager. Run starts it.
func New(cfg Config) *Manager {
	if cfg.Measure == nil {
		cfg.Measure = Measure
	}
	m := &Manager{cfg: cfg, calls: make(chan func(*loop)), stopped: make(chan struct{})}
	m.SetQueuedOwners(nil)
	m.removalsNeeded.Store(new(make(chan struct{})))
	return m
}

// Run samples the disks and acts on the samples until ctx ends. It may be called only once.
func (m *Manager) Run(ctx context.Context, node Node) {
	l := newLoop(ctx, m, node)
	defer l.workers.Wait()
	defer close(m.stopped)
	defer l.timer.Stop()
	for {
		select {
		case <-l.timer.C:
			l.decide()
		case call := <-m.calls:
			call(l)
		case ok := <-l.cleaner.results:
			l.cleaner.finish(ok)
			l.decide()
		case result := <-l.counter.results:
			if l.counter.finish(result) {
				l.decideSoon()
			}
		case <-ctx.Done():
			return
		}
	}
}

// do runs f on the goroutine of Run, and waits until f has returned. If it returns an error, f has not run.
func (m *Manager) do(ctx context.Context, f func(*loop)) error {
	done := make(chan struct{})
	call := func(l *loop) {
		defer close(done)
		f(l)
	}
	select {
	case m.calls <- call:
		<-done
		return nil
	case <-m.stopped:
		return errStopped
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// SetQueuedOwners sets State.QueuedOwners. It does not block.
func (m *Manager) SetQueuedOwners(owners []string) { m.queuedOwners.Store(&owners) }

// RemovalsNeeded returns a channel that is closed as soon as ended containers must be removed without delay. It does
// not block.
func (m *Manager) RemovalsNeeded() <-chan struct{} { return *m.removalsNeeded.Load() }

func (m *Manager) setRemovalsNeeded(needed bool) {
	current := *m.removalsNeeded.Load()
	switch closed := wait.IsClosed(current); {
	case needed && !closed:
		close(current)
	case !needed && closed:
		m.removalsNeeded.Store(new(make(chan struct{})))
	}
}

// WasShortSince reports whether the disk of the containers is short, or has been short since a time.
func (m *Manager) WasShortSince(ctx context.Context, since time.Time) (short bool) {
	// The result stays false if this call fails.
	_ = m.do(ctx, func(l *loop) {
		l.decideIfLow()
		short = !l.history.shortAt.Before(since)
	})
	return short
}

// Explain says what the disk has to do with the failure of an attempt's program. The caller must not have removed the
// container yet.
//
// If the disk was full, Explain waits up to countTimeout for the counts of the other tasks' files. The failed task's
// files stay on the disk meanwhile, so the shortage lasts until its cause has been found and asked to give way.
func (m *Manager) Explain(ctx context.Context, id task.AttemptID, f Failure) (cause Cause, lacking Resource) {
	exitedAt := time.Now()
	var failed *Attempt
	// If a call of do fails, the agent is stopping or the task was cancelled, and the cause no longer matters.
	_ = m.do(ctx, func(l *loop) {
		l.decideIfLow()
		if !l.history.explains(f, exitedAt) {
			return
		}
		if t := l.find(id); t != nil {
			failed = t.Attempt
		}
	})
	if failed == nil {
		return NotTheDisk, Bytes
	}
	written := sizeAfterExit(ctx, failed.Container)
	for pending := true; pending; {
		err := m.do(ctx, func(l *loop) {
			l.decideIfLow()
			pending = l.counter.isBusy()
			cause = l.history.whoseFiles(id, failed.Owner, written)
			lacking = l.history.lacking()
		})
		if err != nil || pending && wait.Sleep(ctx, slowPause) != nil {
			break
		}
	}
	return cause, lacking
}

// sizeAfterExit counts the files of a container whose program has exited, as far as that is possible in countTimeout.
func sizeAfterExit(ctx context.Context, container runtime.Container) Amount {
	sizer, ok := container.(runtime.LayerSizer)
	if !ok {
		return Amount{}
	}
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	size, _ := sizer.LayerSize(ctx) // A size that is too low only causes a needless retry.
	return Amount(size)
}
