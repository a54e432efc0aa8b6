package fence

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"ecs/internal/cgroup"
	"ecs/internal/wait"
)

// endedDeadline in an entry's file means that it has to be ended in any case.
const endedDeadline = time.Duration(0)

// entry is an entry of the server, guarded by its lock. ID and Cgroup never change.
type entry struct {
	Entry
	asked   bool          // a client has asked for its end before its deadline
	ending  bool          // its end has begun, and can't be stopped
	since   time.Duration // when its end began
	done    chan struct{} // closed once emptied or removed
	emptied bool          // the cgroup was empty after that
	removed bool
	written time.Duration // when the deadline was last written
	stale   bool          // the file has an earlier deadline
}

func newEntry(e Entry) *entry {
	return &entry{Entry: e, done: make(chan struct{}), written: Boottime()}
}

// add adds an entry.
func (s *Server) add(e Entry, peer int) error {
	if err := e.check(); err != nil {
		return err
	}
	s.files.Lock()
	defer s.files.Unlock()
	if held, err := s.addAgain(e); held || err != nil {
		return err
	}
	if err := s.mayKill(e.Cgroup, peer); err != nil {
		return err
	}
	if s.count() >= MaxEntries {
		s.sweepFiles()
	}
	if s.count() >= MaxEntries {
		return fmt.Errorf("the fence has %d entries, which is its limit", MaxEntries)
	}
	if err := s.noteStoreResult(s.store.save(e)); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.entries[e.ID] = newEntry(e)
	s.armLocked(e.Deadline)
	if e.Deadline <= Boottime() {
		return ErrEnded
	}
	return nil
}

// addAgain changes the deadline of an existing entry.
func (s *Server) addAgain(e Entry) (held bool, err error) {
	s.mu.Lock()
	old := s.mu.entries[e.ID]
	if old != nil && old.Cgroup != e.Cgroup {
		err = fmt.Errorf("%s belongs to cgroup %s already", e.ID, old.Cgroup)
	} else if old != nil && !s.moveLocked(old, e.Deadline) {
		err = ErrEnded
	}
	s.mu.Unlock()
	if old == nil || err != nil {
		return old != nil, err
	}
	return true, s.writeFiles(true)
}

// mayKill refuses a cgroup that was removed, and one with the machine's first process,
// the fence or its client.
func (s *Server) mayKill(dir string, peer int) error {
	pids, err := cgroup.Pids(dir)
	switch {
	case err != nil:
		return err
	case !cgroup.Exists(dir):
		return fmt.Errorf("cgroup %s does not exist any more: %w", dir, ErrEnded)
	case slices.Contains(pids, s.pid) || slices.Contains(pids, peer) || slices.Contains(pids, 1):
		return fmt.Errorf("cgroup %s contains the machine's first process, the fence or its client", dir)
	}
	return nil
}

// moveLocked gives an entry a new deadline, unless the current one has passed.
func (s *Server) moveLocked(e *entry, deadline time.Duration) bool {
	if e.ending || e.Deadline <= Boottime() {
		return false
	}
	e.Deadline, e.stale = deadline, true
	s.armLocked(deadline)
	return true
}

// renew changes deadlines. It returns the ids for which that is not possible.
func (s *Server) renew(moved []renewal) (lost []string) {
	if len(moved) == 0 {
		return nil
	}
	s.mu.Lock()
	for _, r := range moved {
		e := s.mu.entries[r.ID]
		if e == nil || r.Deadline <= 0 || !s.moveLocked(e, r.Deadline) {
			lost = append(lost, r.ID)
		}
	}
	s.mu.Unlock()
	s.write(false)
	return lost
}

// write updates the files. Unless all is set, those that were written recently are
// updated later.
func (s *Server) write(all bool) {
	s.files.Lock()
	defer s.files.Unlock()
	_ = s.writeFiles(all) // a failure is reported by trouble
}

// writeFiles is write for callers that hold files.
func (s *Server) writeFiles(all bool) error {
	var due []Entry
	s.mu.Lock()
	for _, e := range s.mu.entries {
		switch {
		case !e.stale || e.ending:
		case all || Boottime()-e.written >= writeEvery:
			e.stale, e.written = false, Boottime()
			due = append(due, e.Entry)
		default:
			wait.Notify(s.stale)
		}
	}
	s.mu.Unlock()
	var faults error
	for _, e := range due {
		if err := s.store.move(e.ID, e.Deadline); err != nil {
			faults = errors.Join(faults, fmt.Errorf("%s: %w", e.ID, err))
		}
	}
	if len(due) == 0 {
		return nil
	}
	return s.noteStoreResult(faults)
}

// remove removes an entry. If its end has begun, that is finished.
func (s *Server) remove(id string) error {
	s.files.Lock()
	defer s.files.Unlock()
	s.mu.Lock()
	if e := s.mu.entries[id]; e != nil {
		delete(s.mu.entries, id)
		if e.removed = true; !e.ending {
			close(e.done)
		}
	}
	s.mu.Unlock()
	return s.noteStoreResult(s.store.remove(id))
}

func (s *Server) sweep() {
	s.files.Lock()
	defer s.files.Unlock()
	s.sweepFiles()
}

// sweepFiles removes entries whose cgroup does not exist any more. The caller holds
// files.
func (s *Server) sweepFiles() {
	for _, e := range s.list() {
		if cgroup.Exists(e.Cgroup) {
			continue
		}
		s.mu.Lock()
		held := s.mu.entries[e.ID]
		drop := held != nil && !held.ending // an entry whose end has begun is removed by endEntry
		if drop {
			delete(s.mu.entries, e.ID)
			close(held.done)
		}
		s.mu.Unlock()
		if drop {
			_ = s.noteStoreResult(s.store.remove(e.ID)) // a failure is reported by trouble
		}
	}
}

func (s *Server) list() []Entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []Entry
	for _, e := range s.mu.entries {
		all = append(all, e.Entry)
	}
	return all
}

func (s *Server) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.entries)
}

// noteStoreResult records whether the last change of the files worked.
func (s *Server) noteStoreResult(err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.trouble = nil; err != nil {
		err = fmt.Errorf("write the fence's entries: %w", err)
		s.mu.trouble = err
	}
	return err
}

// trouble returns what prevents the fence from working, or "".
func (s *Server) trouble() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.trouble != nil {
		return s.mu.trouble.Error()
	}
	for _, e := range s.mu.entries {
		if took := Boottime() - e.since; e.ending && !e.emptied && took > stuckAfter {
			return fmt.Sprintf("the processes of %s have not ended for %s", e.ID, took.Round(time.Second))
		}
	}
	return ""
}
