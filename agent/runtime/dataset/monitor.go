// Package dataset watches the read-only directories that an operator offers to tasks, and says how to mount them.
//
// Behind a directory can be a file system that hangs. Each data set is therefore checked by a goroutine of its own,
// every few seconds and before each task that mounts it. A data set that fails its check is withdrawn until a
// later check succeeds.
package dataset

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	checkEvery   = 5 * time.Second
	checkTimeout = 5 * time.Second
)

// errReplaced means that a data set now consists of other mounts, or is another directory.
var errReplaced = errors.New("the data set has been replaced")

// Monitor watches the data sets of a node. It is safe for concurrent use. A nil Monitor has no data sets.
type Monitor struct {
	sources []*source
	log     *slog.Logger
	inspect func(ctx context.Context, path string) (layout, error)
}

// source is one data set.
type source struct {
	Setting
	wake chan struct{} // wake asks for a check now. It has one slot.

	mu      sync.Mutex
	checked chan struct{} // checked is closed and replaced when a check has ended or timed out.
	// begun counts the checks, and ended is the number of the last one that has ended or timed out.
	begun, ended int
	problem      string // problem is empty if the last check has succeeded, and before the first check.
	layout       layout
	// version ends when the data set is withdrawn or gets another layout.
	version    context.Context
	endVersion context.CancelCauseFunc
}

// NewMonitor returns a Monitor, which checks nothing before Run.
func NewMonitor(settings []Setting, log *slog.Logger) *Monitor {
	m := &Monitor{log: log, inspect: inspect}
	for _, setting := range settings {
		s := &source{Setting: setting, wake: make(chan struct{}, 1), checked: make(chan struct{})}
		s.version, s.endVersion = context.WithCancelCause(context.Background())
		m.sources = append(m.sources, s)
	}
	return m
}

func (m *Monitor) all() []*source {
	if m == nil {
		return nil
	}
	return m.sources
}

// Run checks the data sets until ctx ends. It calls changed, which must not block, whenever the result of Describe
// has changed.
func (m *Monitor) Run(ctx context.Context, changed func()) {
	var watchers sync.WaitGroup
	defer watchers.Wait()
	for _, s := range m.all() {
		watchers.Go(func() {
			for ctx.Err() == nil {
				m.check(ctx, s, changed)
				select {
				case <-s.wake:
				case <-time.After(checkEvery):
				case <-ctx.Done():
				}
			}
		})
	}
}

// check inspects a data set once. It returns only when the inspection or ctx has ended, so that stuck processes do not
// pile up.
func (m *Monitor) check(ctx context.Context, s *source, changed func()) {
	publish := func(found layout, err error) {
		if ctx.Err() != nil || !s.update(found, err) {
			return
		}
		if err != nil {
			m.log.Warn("a data set is withdrawn", "dataset", s.Name, "why", err)
		} else {
			m.log.Info("a data set is available again", "dataset", s.Name)
		}
		changed()
	}
	s.mu.Lock()
	s.begun++
	s.mu.Unlock()
	limited, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	var found layout
	var err error
	done := make(chan struct{})
	// Once ctx has ended, nobody waits for this goroutine, because the kernel may never let it finish.
	go func() {
		defer close(done)
		found, err = m.inspect(limited, s.Path)
	}()
	if wait.Signal(limited, done) == nil && limited.Err() == nil {
		publish(found, err)
		return
	}
	publish(layout{}, fmt.Errorf("%s does not respond within %s", s.Path, checkTimeout))
	_ = wait.Signal(ctx, done)
}

// update stores the result of a check, and reports whether the problem has changed.
func (s *source) update(found layout, err error) (problemChanged bool) {
	problem, cause := "", errReplaced
	if err != nil {
		problem, cause, found = runtime.Reason(err.Error()), Unavailable(s.Name), layout{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !found.equal(s.layout) {
		s.endVersion(cause)
		s.version, s.endVersion = context.WithCancelCause(context.Background())
	}
	problemChanged = problem != s.problem
	s.problem, s.layout, s.ended = problem, found, s.begun
	close(s.checked)
	s.checked = make(chan struct{})
	return problemChanged
}

// Describe returns the data sets for the node's registration.
func (m *Monitor) Describe() (all []task.Dataset) {
	for _, s := range m.all() {
		s.mu.Lock()
		all = append(all, task.Dataset{Name: s.Name, Teams: s.Teams, Problem: s.problem})
		s.mu.Unlock()
	}
	return all
}

func (m *Monitor) named(name string) *source {
	for _, s := range m.all() {
		if s.Name == name {
			return s
		}
	}
	return nil
}

// Admit returns a *runtime.Failure unless an owner may use all of the data sets. The leader has checked that too, but
// the agent may since have been restarted with other settings.
func (m *Monitor) Admit(owner string, mounts []task.DatasetMount) error {
	for _, mount := range mounts {
		s := m.named(mount.Name)
		if s == nil || !(task.Dataset{Teams: s.Teams}).OpenTo(owner) {
			return Unavailable(mount.Name)
		}
	}
	return nil
}

// Unavailable returns the failure of an attempt that cannot have a data set. The text is for the task's owner, so it
// names no path. The blame lets the task wait or go to another node, and keeps no other task off this one.
func Unavailable(name string) error {
	reason := fmt.Sprintf("the data set %s is not available on this node", name)
	return &runtime.Failure{Outcome: task.Interrupted, Reason: reason, Blame: task.BlameDisk}
}
