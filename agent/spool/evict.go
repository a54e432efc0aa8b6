package spool

import (
	"slices"

	"ecs/internal/shares"
)

// ChargeTo counts the entry as output of that owner. Call it before anything is written, also after
// Reopen. Entries without an owner count as those of one further owner.
func (e *Entry) ChargeTo(owner string) {
	r := e.record
	r.spool.mu.Lock()
	defer r.spool.mu.Unlock()
	n := r.disk
	r.spool.mu.files.charge(r, -n)
	r.owner = owner
	r.spool.mu.files.charge(r, n)
}

// Owner returns the owner that ChargeTo has set.
func (e *Entry) Owner() string {
	e.record.spool.mu.Lock()
	defer e.record.spool.mu.Unlock()
	return e.record.owner
}

// EvictFirst makes a finished entry the next one that its owner loses. It is for an entry that only waits for its
// Release, for example because the object store has it. An older entry may be the only copy of a result.
// The entry also expires soon, in case no Release comes.
func (e *Entry) EvictFirst() {
	r := e.record
	r.spool.mu.Lock()
	defer r.spool.mu.Unlock()
	r.keep = min(r.keep, reportedWithin)
	if r.place != nil && !r.inMemory {
		r.spool.mu.files.change(r.owner, func(o *share) {
			o.listOf(r).Remove(r.place)
			r.copied = true
			r.place = o.listOf(r).PushFront(r)
		})
	}
}

// KeepAsAwaited says that a caller waits for the output and has not asked for a retention. Once the caller has had the
// time to read it, its owner loses it before the output of other tasks. Call it before Finish.
func (e *Entry) KeepAsAwaited() { e.record.awaited = true }

// leavesRoomLocked reports whether n more bytes for a live record leave enough for other owners, who cannot
// evict them. Live records may fill the first half of the spool freely, and owners share the second half.
// An owner's only live record is exempt, so that a small spool can still take one large output.
func (s *Spool) leavesRoomLocked(r *record, n int64) bool {
	f := &s.mu.files
	own := f.owners[r.owner]
	if own == nil || own.live == r.disk {
		return true
	}
	return shares.Allows(s.limit, f.live, min(own.live, f.live-s.limit/2), n)
}

// nextVictimLocked returns the record to evict next: a finished one of the owner that
// uses the most of a limit that is exceeded. It returns nil if the limits hold, or if only live
// records are left.
func (s *Spool) nextVictimLocked() *record {
	switch f := &s.mu.files; {
	case f.bytes > s.limit && f.count > 0:
		return f.byBytes.owners[0].nextVictim()
	case f.count > s.entries:
		return f.byCount.owners[0].nextVictim()
	}
	return nil
}

// victimsLocked returns the records that have to be evicted for r, which is counted already. It
// changes nothing. ok is false if the limits would hold only without r itself. It is also false if the
// owner of r holds more than a quarter of the spool and would displace an owner that holds less. Owners
// below that quarter may displace anyone, because a busy spool is always full: if many owners with little
// output filled it, nobody could store a larger output.
func (s *Spool) victimsLocked(r *record) (victims []*record, ok bool) {
	f := &s.mu.files
	for v := s.nextVictimLocked(); v != nil && v != r; v = s.nextVictimLocked() {
		// The owner of r is not ranked while it has only live records.
		if own := f.owners[r.owner]; f.bytes > s.limit && own != nil && own.bytes > max(s.limit/4, f.owners[v.owner].bytes) {
			break
		}
		f.take(v)
		victims = append(victims, v)
	}
	ok = f.bytes <= s.limit && f.count <= s.entries
	for _, v := range slices.Backward(victims) {
		f.putBack(v)
	}
	if !ok {
		return nil, false
	}
	return victims, true
}

// evictLocked removes finished records until the limits hold.
func (s *Spool) evictLocked() (victims []*record) {
	for r := s.nextVictimLocked(); r != nil; r = s.nextVictimLocked() {
		s.removeLocked(r)
		victims = append(victims, r)
	}
	// The tasks' records contain these, so their owners lose nothing.
	for l := &s.mu.inMemory; l.Len() > s.entries || (l.Len() > 0 && s.mu.memory > heldBytes); {
		r := l.Front().Value.(*record)
		s.removeLocked(r)
		victims = append(victims, r)
	}
	return victims
}

// removeLocked removes records from the spool. drop then removes their files, outside of
// the lock.
func (s *Spool) removeLocked(records ...*record) {
	for _, r := range records {
		delete(s.mu.records, r.tok)
		if r.inMemory {
			s.mu.inMemory.Remove(r.place)
			r.place, r.inMemory = nil, false
		}
		s.mu.files.take(r)
		s.mu.memory -= r.memory
		r.disk, r.memory = 0, 0
	}
}

func dropAll(records []*record) {
	for _, r := range records {
		r.drop()
	}
}
