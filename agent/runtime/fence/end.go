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
	// checkInterval is how often a cgroup is checked again after all its processes were killed. The checks continue
	// while the cgroup exists, because new processes may be added to it.
	checkInterval = time.Second
	// stuckAfter is how long a kill may take before it is reported as a problem.
	stuckAfter = 5 * time.Second
)

// kill kills the processes of the container with the given id, by setting the container's deadline to the current time.
// It then waits until the container's cgroup is empty.
func (s *Server) kill(ctx context.Context, id string) error {
	s.mu.Lock()
	e := s.mu.entries[id]
	if e == nil {
		s.mu.Unlock()
		return fmt.Errorf("the fence has no entry %s", id)
	}
	if !e.ending {
		e.killRequested, e.Deadline = true, Boottime()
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

// endEntry kills the processes in an entry's cgroup, including those that join the cgroup later. It continues until the
// cgroup or the entry is removed.
func (s *Server) endEntry(ctx context.Context, e *entry) {
	var last string
	pause := retryPause
	for {
		err := cgroup.Kill(ctx, e.Cgroup)
		switch {
		case err == nil:
			pause, last = checkInterval, ""
			if s.markEmptied(e) {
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

// storeEnded records on disk that the server has begun to kill a container's processes. After a restart, the server
// then continues to kill them, even if the client tries to extend the container's deadline.
func (s *Server) storeEnded(e *entry) {
	s.files.Lock()
	defer s.files.Unlock()
	s.mu.Lock()
	removed := e.removed
	s.mu.Unlock()
	if removed {
		return
	}
	if err := s.noteStoreResult(s.store.setDeadline(e.ID, endedDeadline)); err != nil {
		s.log.Error("could not store that an entry has to be ended", "id", e.ID, "err", err)
	}
}

// markEmptied records that no process is left in a container's cgroup. It reports whether the server can stop watching
// the cgroup. That is the case once the cgroup is gone or the container's entry has been removed from the server.
func (s *Server) markEmptied(e *entry) bool {
	s.mu.Lock()
	if !e.emptied {
		e.emptied = true
		close(e.done)
		s.log.Info("ended the processes of an entry", "id", e.ID, "took", Boottime()-e.endingSince)
	}
	removed := e.removed
	s.mu.Unlock()
	if !removed && !cgroup.Exists(e.Cgroup) {
		_ = s.remove(e.ID) // remove records any error, and the server then tells its clients that it is unhealthy.
		return true
	}
	return removed
}
