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
	// checkInterval is how often the server looks for new processes in a cgroup that it has already emptied. The checks
	// continue while the cgroup exists, because a process can still be moved into it.
	checkInterval = time.Second
	// stuckAfter is how long a kill may take before the server reports itself as unhealthy.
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
	if !e.killStarted {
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

// keepKilling kills the processes in an entry's cgroup, including those that join the cgroup later. It returns once the
// cgroup is gone, or once the entry is removed and the cgroup is empty. It also returns when ctx ends.
func (s *Server) keepKilling(ctx context.Context, e *entry) {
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

// storeKillMarker records on disk that the server has started to kill a container. It overwrites the container's stored
// deadline with the special value killMarker. If the server restarts, it then continues the kill, even if the client
// tries to extend the deadline.
func (s *Server) storeKillMarker(e *entry) {
	s.filesMu.Lock()
	defer s.filesMu.Unlock()
	s.mu.Lock()
	removed := e.removed
	s.mu.Unlock()
	if removed {
		return
	}
	if err := s.noteStoreResult(s.store.setDeadline(e.ID, killMarker)); err != nil {
		s.log.Error("could not store that an entry has to be ended", "id", e.ID, "err", err)
	}
}

// markEmptied records that a container's cgroup has no processes left, and wakes the kill requests that wait for that.
// It returns true if the server can stop watching the cgroup. That is the case if the cgroup no longer exists, or if
// the container's entry e has been removed from the server.
func (s *Server) markEmptied(e *entry) bool {
	s.mu.Lock()
	if !e.emptied {
		e.emptied = true
		close(e.done)
		s.log.Info("ended the processes of an entry", "id", e.ID, "took", Boottime()-e.killStartedAt)
	}
	removed := e.removed
	s.mu.Unlock()
	if !removed && !cgroup.Exists(e.Cgroup) {
		_ = s.remove(e.ID) // Clients learn of any error through Server.trouble.
		return true
	}
	return removed
}
