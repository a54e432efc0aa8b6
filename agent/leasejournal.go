package agent

import (
	"context"
	"time"

	"ecs/agent/journal"
	"ecs/internal/task"
)

// resume continues the lease of an earlier process of this boot, before anything else
// happens. Its deadlines stay the same.
func (l *lease) resume(left journal.Lease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !left.Of(l.boot) || left.Contact > l.now() || left.Length <= task.FenceAhead {
		return
	}
	l.mu.contact, l.mu.length, l.mu.epoch = left.Contact, left.Length, left.Epoch
	l.expireLocked()
}

// adopt adds an attempt of an earlier process to the lease. It returns false if its
// deadline has passed.
func (l *lease) adopt(tok task.AttemptID, length time.Duration, lapse context.CancelCauseFunc) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	length = max(length, l.mu.length)
	if l.mu.contact == 0 || l.now() >= l.deadlineLocked(length) {
		return false
	}
	l.mu.held[tok] = hold{length: length, lapse: lapse}
	notify(l.wake)
	return true
}

// end returns the current end of the attempt's lease, or the current time if the attempt
// is not held.
func (l *lease) end(tok task.AttemptID) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	h, held := l.mu.held[tok]
	if !held {
		return l.now()
	}
	return l.mu.contact + h.length
}

// bind calls extend with the end of the attempt's lease, now and at every change.
func (l *lease) bind(tok task.AttemptID, extend func(end time.Duration)) {
	l.mu.Lock()
	h, held := l.mu.held[tok]
	if held {
		h.extend = extend
		l.mu.held[tok] = h
	}
	end := l.mu.contact + h.length
	l.mu.Unlock()
	if held {
		extend(end)
	}
}

// extendAll sends the current ends of their leases to the containers. It does so without
// the lock, because a container may call the lease at the same time.
func (l *lease) extendAll() {
	type move struct {
		extend func(time.Duration)
		end    time.Duration
	}
	l.mu.Lock()
	moves := make([]move, 0, len(l.mu.held))
	for _, h := range l.mu.held {
		if h.extend != nil {
			moves = append(moves, move{h.extend, l.mu.contact + h.length})
		}
	}
	if l.mu.epoch != 0 && !isClosed(l.mu.void) && !l.mu.parting {
		moves = append(moves, move{l.pool.Extend, l.mu.contact + l.mu.length})
	}
	l.mu.Unlock()
	for _, m := range moves {
		m.extend(m.end)
	}
}

// lapse ends the attempt's lease because its container reports that it is over.
func (l *lease) lapse(tok task.AttemptID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if h, held := l.mu.held[tok]; held {
		l.lapseLocked(tok, h)
	}
}

// stopResuming prevents that a later process resumes the epoch, because this one gives it
// up.
func (l *lease) stopResuming() {
	l.mu.Lock()
	l.mu.parting = true
	l.mu.Unlock()
	l.save()
}

// save stores the lease in the journal. The record of an attempt may be removed only
// after that. Otherwise a later process could resume the epoch without naming the
// attempt, and the leader would start it again.
func (l *lease) save() {
	l.saving.Lock()
	defer l.saving.Unlock()
	l.mu.Lock()
	l.expireLocked()
	left := journal.Lease{Boot: l.boot, Epoch: l.mu.epoch, Contact: l.mu.contact, Length: l.mu.length}
	if isClosed(l.mu.void) || l.mu.parting {
		left.Epoch = 0
	}
	l.mu.Unlock()
	if err := l.journal.SetLease(left); err != nil {
		l.log.Warn("could not write the lease to the journal: a restart of the agent would end running tasks", "err", err)
	}
}

// saveChanges stores the lease after every change until ctx ends, at most once per
// heartbeat. It is separate from the session, which a slow disk must not delay.
func (l *lease) saveChanges(ctx context.Context) {
	for {
		select {
		case <-l.unsaved:
			l.save()
		case <-ctx.Done():
			return
		}
	}
}
