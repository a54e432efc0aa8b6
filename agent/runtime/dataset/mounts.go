package dataset

import (
	"context"
	"os"

	"ecs/internal/task"
	"ecs/internal/wait"
)

// Mounts holds the data sets of one container. The zero value has none.
type Mounts struct {
	// Binds has the mounts to make, in this order.
	Binds    []Bind
	sources  []*source
	versions []context.Context // versions has one element for each of the sources.
}

// Prepare checks the data sets of a new container, and returns how to mount them. It does not check who may use them;
// Admit does. Run must be in progress. The error is a *runtime.Failure if a data set is unknown or withdrawn.
func (m *Monitor) Prepare(ctx context.Context, mounts []task.DatasetMount) (prepared Mounts, err error) {
	for _, mount := range mounts {
		s := m.named(mount.Name)
		if s == nil {
			return Mounts{}, Unavailable(mount.Name)
		}
		found, version, err := s.checkWhole(ctx)
		if err != nil {
			return Mounts{}, err
		}
		prepared.sources = append(prepared.sources, s)
		prepared.versions = append(prepared.versions, version)
		for _, b := range found.binds {
			b.Target = mount.Path + b.Target
			prepared.Binds = append(prepared.Binds, b)
		}
	}
	return prepared, nil
}

// checkWhole is like checkNow, but waits for the end of a deletion that is in progress.
func (s *source) checkWhole(ctx context.Context) (layout, context.Context, error) {
	before, version, err := s.checkNow(ctx)
	if err != nil || !before.isFresh() {
		return before, version, err
	}
	isDeleted := IsDeleted(ctx, func() (*os.File, error) { return os.Open(before.binds[0].Source) })
	found, version, err := s.checkNow(ctx)
	if err == nil && isDeleted && found.equal(before) {
		return layout{}, nil, Unavailable(s.Name)
	}
	return found, version, err
}

// checkNow returns the result of a check that begins after the call. Without that check, a task could get the empty
// directory of a disk that has just been unmounted.
func (s *source) checkNow(ctx context.Context) (layout, context.Context, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for wanted := s.begun + 1; s.problem == "" && s.ended < wanted; {
		if s.begun < wanted {
			wait.Notify(s.wake)
		}
		checked := s.checked
		s.mu.Unlock()
		err := wait.Signal(ctx, checked)
		s.mu.Lock()
		if err != nil {
			return layout{}, nil, err
		}
	}
	if s.problem != "" {
		return layout{}, nil, Unavailable(s.Name)
	}
	return s.layout, s.version, nil
}

// isUntouched reports whether the path certainly still leads to the directory that the last check has found, and that
// directory has the same entries, and is not being deleted.
func (s *source) isUntouched() bool {
	now, err := cachedStamp(s.Path)
	s.mu.Lock()
	defer s.mu.Unlock()
	return err == nil && now == s.layout.stamp && !s.layout.isFresh()
}

// Check returns a *runtime.Failure if one of the data sets has been withdrawn or replaced since Prepare, even a moment
// ago. It usually takes only microseconds.
func (m Mounts) Check(ctx context.Context) error {
	for i, s := range m.sources {
		if !s.isUntouched() {
			if _, _, err := s.checkWhole(ctx); err != nil {
				return err
			}
		}
		if m.versions[i].Err() != nil {
			return Unavailable(s.Name)
		}
	}
	return nil
}

// AfterChange calls f in a goroutine of its own for each data set that is withdrawn or replaced, until stop is called.
// The argument of f is a *runtime.Failure if the data set is withdrawn, and otherwise nil.
func (m Mounts) AfterChange(f func(withdrawn error)) (stop func()) {
	var stops []func() bool
	for _, version := range m.versions {
		stops = append(stops, context.AfterFunc(version, func() {
			if cause := context.Cause(version); cause != errReplaced {
				f(cause)
			} else {
				f(nil)
			}
		}))
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}
