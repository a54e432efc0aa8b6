package fence

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ecs/internal/cgroup"
	"ecs/internal/wait"
)

const (
	// retryPause is the pause before a failed step is retried.
	retryPause = 100 * time.Millisecond
	// checkInterval is how often an empty cgroup is checked while it exists, because
	// processes may be added to it.
	checkInterval = time.Second
	// stuckAfter is how long a kill may take before it is reported as a problem.
	stuckAfter = 5 * time.Second
)

// kill ends an entry now, and waits until that is done.
func (s *Server) kill(ctx context.Context, id string) error {
	s.mu.Lock()
	e := s.mu.entries[id]
	if e == nil {
		s.mu.Unlock()
		return fmt.Errorf("the fence has no entry %s", id)
	}
	if !e.ending {
		e.asked, e.Deadline = true, Boottime()
		s.armLocked(e.Deadline)
	}
	s.mu.Unlock()
	if wait.Signal(ctx, e.done) != nil {
		return errors.New("the fence is stopping; it continues when it starts again")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !e.emptied {
		return fmt.Errorf("%s was removed before it was killed", id)
	}
	return nil
}

// endEntry kills the processes of an entry, and all that are added to its cgroup later,
// until the cgroup is removed or the entry is.
func (s *Server) endEntry(ctx context.Context, e *entry) {
	var last string
	for pause := retryPause; ; {
		switch err := cgroup.Kill(ctx, e.Cgroup); {
		case err == nil:
			pause, last = checkInterval, ""
			if s.ended(e) {
				return
			}
		case ctx.Err() != nil:
			return
		case err.Error() != last:
			last = err.Error()
			s.log.Error("can't end the processes of an entry, retrying", "id", e.ID, "err", err)
		}
		if wait.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// storeEnded makes a restarted fence continue to end the entry, even if its client then
// sends a later deadline.
func (s *Server) storeEnded(e *entry) {
	s.files.Lock()
	defer s.files.Unlock()
	s.mu.Lock()
	removed := e.removed
	s.mu.Unlock()
	if removed {
		return
	}
	if err := s.noteStoreResult(s.store.move(e.ID, endedDeadline)); err != nil {
		s.log.Error("could not store that an entry has to be ended", "id", e.ID, "err", err)
	}
}

// ended records that an entry's cgroup is empty, and reports whether the entry is done.
func (s *Server) ended(e *entry) bool {
	s.mu.Lock()
	if !e.emptied {
		e.emptied = true
		close(e.done)
		s.log.Info("ended the processes of an entry", "id", e.ID, "took", Boottime()-e.since)
	}
	removed := e.removed
	s.mu.Unlock()
	if !removed && !cgroup.Exists(e.Cgroup) {
		_ = s.remove(e.ID) // a failure is reported by trouble
		return true
	}
	return removed
}
