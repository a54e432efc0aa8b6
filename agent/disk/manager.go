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

// Config holds the settings of a Manager.
type Config struct {
	// DataDir is any directory on the disk that holds the agent's own data: its journal, the tasks' input files, and
	// the temporary copies that are made while sandboxes are saved.
	DataDir string
	// Measure returns the size and the free space of the disk that holds dir. The default is this package's function
	// Measure.
	Measure func(dir string) (Sample, bool)
	Log     *slog.Logger
}

// Node connects a running Manager to the rest of the agent.
type Node struct {
	// EngineDirs returns two directories of the container engine. The first holds the files of containers and images,
	// and the second holds the rest of the engine's data. Both are empty while they are unknown.
	EngineDirs func() (containers, other string)
	// Attempts returns the attempts whose containers have not been removed yet. It fails only when the agent stops.
	Attempts func() (map[task.AttemptID]*Attempt, error)
	// Cache is the node's image cache. If Cache is nil, no image is removed.
	Cache Cache
	// SetUnhealthy is called with the reason when the node has to stop taking tasks, and with "" when it may take tasks
	// again. It must not block.
	SetUnhealthy func(reason string)
}

// Manager watches the disks of an agent. Its methods are safe for concurrent use. The methods that take a context wait
// until Run has been called.
type Manager struct {
	cfg            Config
	calls          chan func(*loop)
	stopped        chan struct{}
	queuedOwners   atomic.Pointer[[]string]
	removalsNeeded atomic.Pointer[chan struct{}] // removalsNeeded holds the channel that RemovalsNeeded returns.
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
		case result := <-l.scanner.results:
			if l.scanner.finish(result) {
				l.decideSoon()
			}
		case <-ctx.Done():
			return
		}
	}
}

// do runs f on the goroutine of Run, and waits until f has returned. If do returns an error, f has not run.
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

// SetQueuedOwners tells the Manager which owners are waiting for this node to become healthy, because they have queued
// tasks that could run on it. If one owner fills the disk while a different owner is waiting, the Manager evicts the
// first owner's tasks sooner. The call does not block.
func (m *Manager) SetQueuedOwners(owners []string) { m.queuedOwners.Store(&owners) }

// RemovalsNeeded returns a channel that is closed when the disk is so full that ended containers must be removed
// without delay. The call does not block.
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

// WasShortSince reports whether one of the agent's disks has been short of space at some point after the given time.
// Short means that less was free than the node needs to take tasks.
func (m *Manager) WasShortSince(ctx context.Context, since time.Time) (short bool) {
	// If m.do fails, the function below has not run, and short stays false.
	_ = m.do(ctx, func(l *loop) {
		l.decideIfLow()
		short = !l.shortAt.Before(since)
	})
	return short
}

// Explain finds out whether an attempt's program failed because the disk was full. If so, cause tells whether the
// task's own files or other files filled the disk, and lacking tells whether bytes or inodes ran out. Call Explain
// before the attempt's container is removed.
//
// If the disk was full, Explain waits up to scanTimeout while the other tasks' files are measured. The failed task's
// files deliberately stay on the disk meanwhile. Removing them could end the shortage before the Manager has found and
// evicted the task that caused it.
func (m *Manager) Explain(ctx context.Context, id task.AttemptID, f Failure) (cause Cause, lacking Resource) {
	var failed *Attempt
	// Errors from m.do are ignored. They mean that the agent is stopping or the attempt was abandoned, so the cause no
	// longer matters.
	_ = m.do(ctx, func(l *loop) {
		l.decideIfLow()
		if !l.history.explains(f) {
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
			pending = l.scanner.isBusy()
			cause = l.history.whoseFiles(id, failed.Owner, written)
			lacking = l.history.lacking()
		})
		if err != nil || pending && wait.Sleep(ctx, slowPause) != nil {
			break
		}
	}
	return cause, lacking
}

// sizeAfterExit scans the files of a container whose program has exited. It gives up after scanTimeout, so the result
// may be too low.
func sizeAfterExit(ctx context.Context, container runtime.Container) Amount {
	sizer, ok := container.(runtime.LayerSizer)
	if !ok {
		return Amount{}
	}
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	// The error is ignored, although the size may then be too low. At worst, the agent wrongly concludes that other
	// tasks have filled the disk, and this task is retried needlessly.
	size, _ := sizer.LayerSize(ctx)
	return Amount(size)
}
