package fence

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"ecs/internal/cgroup"
	"ecs/internal/wait"
)

// endedDeadline replaces the deadline in an entry's file once the server has begun to kill the entry's container. If
// the server restarts and finds this value, it kills the container at once and accepts no new deadline for it.
const endedDeadline = time.Duration(0)

// entry is the server's state for one watched container. Its fields are guarded by Server.mu. ID and Cgroup never
// change.
type entry struct {
	Entry
	killRequested bool          // killRequested means that a client wants the kill now, ahead of the deadline.
	ending        bool          // ending means that the killing of the processes has begun. It is never reset.
	endingSince   time.Duration // endingSince is the value of Boottime() when the killing began.
	// done is closed once the kill has emptied the cgroup, or when the entry is removed before a kill.
	done    chan struct{}
	emptied bool // emptied means that the kill has left the cgroup empty once. New processes may have joined since.
	removed bool
	written time.Duration // written is the value of Boottime() when the entry's file was last written.
	stale   bool          // stale means that the current deadline is not in the entry's file yet.
}

func newEntry(e Entry) *entry {
	return &entry{Entry: e, done: make(chan struct{}), written: Boottime()}
}

// add stores a new entry, or changes the deadline of an existing entry. peer is the process id of the client.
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

// addAgain updates the deadline of the existing entry with e's ID. held is false if there is no such entry.
func (s *Server) addAgain(e Entry) (held bool, err error) {
	s.mu.Lock()
	old := s.mu.entries[e.ID]
	if old != nil && old.Cgroup != e.Cgroup {
		err = fmt.Errorf("%s belongs to cgroup %s already", e.ID, old.Cgroup)
	} else if old != nil {
		if ok := s.setDeadlineLocked(old, e.Deadline); !ok {
			err = ErrEnded
		}
	}
	s.mu.Unlock()
	if old == nil || err != nil {
		return old != nil, err
	}
	return true, s.writeFiles(true)
}

// mayKill checks that the processes of the cgroup dir are safe to kill. It returns an error if the cgroup contains the
// host's PID 1, this process, or the client, whose process id is peer. It also returns an error if the cgroup no longer
// exists.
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

// setDeadlineLocked gives an entry a new deadline and returns true. If the entry's processes are already being killed
// or its current deadline has passed, setDeadlineLocked changes nothing and returns false.
func (s *Server) setDeadlineLocked(e *entry, deadline time.Duration) bool {
	if e.ending || e.Deadline <= Boottime() {
		return false
	}
	e.Deadline, e.stale = deadline, true
	s.armLocked(deadline)
	return true
}

// renew changes the deadlines of entries. It returns the ids of the entries that it could not renew.
func (s *Server) renew(renewals []renewal) (lost []string) {
	if len(renewals) == 0 {
		return nil
	}
	s.mu.Lock()
	for _, r := range renewals {
		e := s.mu.entries[r.ID]
		if e == nil || r.Deadline <= 0 || !s.setDeadlineLocked(e, r.Deadline) {
			lost = append(lost, r.ID)
		}
	}
	s.mu.Unlock()
	s.write(false)
	return lost
}

// write saves the changed deadlines in the entries' files. To limit disk writes, it leaves a file for a later call if
// the file was written less than writeEvery ago. If all is true, write saves every changed deadline now.
func (s *Server) write(all bool) {
	s.files.Lock()
	defer s.files.Unlock()
	_ = s.writeFiles(all) // Any error is recorded, and clients learn of it through Server.trouble.
}

// writeFiles is like write, but the caller must hold s.files.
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
	var errs error
	for _, e := range due {
		if err := s.store.setDeadline(e.ID, e.Deadline); err != nil {
			errs = errors.Join(errs, fmt.Errorf("%s: %w", e.ID, err))
		}
	}
	if len(due) == 0 {
		return nil
	}
	return s.noteStoreResult(errs)
}

// remove deletes an entry and its file. It does not stop a kill that has already begun. Such a kill continues until the
// entry's cgroup is empty.
func (s *Server) remove(id string) error {
	s.files.Lock()
	defer s.files.Unlock()
	s.mu.Lock()
	if e := s.mu.entries[id]; e != nil {
		delete(s.mu.entries, id)
		e.removed = true
		if !e.ending {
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

// sweepFiles removes the entries whose cgroup no longer exists. The caller must hold s.files.
func (s *Server) sweepFiles() {
	for _, e := range s.list() {
		if cgroup.Exists(e.Cgroup) {
			continue
		}
		s.mu.Lock()
		held := s.mu.entries[e.ID]
		// If the entry's processes are being killed, endEntry removes the entry instead.
		drop := held != nil && !held.ending
		if drop {
			delete(s.mu.entries, e.ID)
			close(held.done)
		}
		s.mu.Unlock()
		if drop {
			_ = s.noteStoreResult(s.store.remove(e.ID)) // Clients learn of any error through Server.trouble.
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

// noteStoreResult records whether the latest change to the entries' files has succeeded. After a failure, the server
// reports itself as unhealthy until a later change succeeds.
func (s *Server) noteStoreResult(err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.trouble = nil
	if err != nil {
		err = fmt.Errorf("write the fence's entries: %w", err)
		s.mu.trouble = err
	}
	return err
}

// trouble returns why the server is unhealthy, or "" if it works. Every response to a request includes this text.
func (s *Server) trouble() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.trouble != nil {
		return s.mu.trouble.Error()
	}
	for _, e := range s.mu.entries {
		took := Boottime() - e.endingSince
		if e.ending && !e.emptied && took > stuckAfter {
			return fmt.Sprintf("the processes of %s have not ended for %s", e.ID, took.Round(time.Second))
		}
	}
	return ""
}
