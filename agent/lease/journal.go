package lease

import (
	"context"
	"time"

	"ecs/agent/journal"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// Resume continues the lease that an earlier process saved during the same boot of the machine,
// with the same deadlines. It has to be called before the lease is used.
func (l *Lease) Resume(boot string, left journal.Lease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.boot = boot
	if !left.Of(boot) || left.Contact > l.now() || left.Length <= task.FenceAhead {
		return
	}
	l.mu.contact, l.mu.length, l.mu.epoch = left.Contact, left.Length, left.Epoch
	l.expireLocked()
}

// Resumable reports whether the node has a registration that the next session can resume.
func (l *Lease) Resumable() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	return l.mu.epoch != 0 && !wait.IsClosed(l.mu.void)
}

// Adopt adds an attempt of an earlier process to the lease. It returns false if its
// deadline has passed.
func (l *Lease) Adopt(id task.AttemptID, length time.Duration, lapse context.CancelCauseFunc) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	length = max(length, l.mu.length)
	if l.mu.contact == 0 || l.now() >= l.deadlineLocked(length) {
		return false
	}
	l.mu.held[id] = hold{length: length, lapse: lapse}
	wait.Notify(l.wake)
	return true
}

// StopResuming keeps a later process from resuming the epoch, because this process gives it up.
func (l *Lease) StopResuming() {
	l.mu.Lock()
	l.mu.surrendered = true
	l.mu.Unlock()
	l.Save()
}

// Save stores the lease in the journal. The record of an attempt may be removed only
// after that. Otherwise a later process could resume the epoch without naming the
// attempt, and the leader would start it again.
func (l *Lease) Save() {
	l.saving.Lock()
	defer l.saving.Unlock()
	l.mu.Lock()
	l.expireLocked()
	left := journal.Lease{Boot: l.mu.boot, Epoch: l.mu.epoch, Contact: l.mu.contact, Length: l.mu.length}
	if wait.IsClosed(l.mu.void) || l.mu.surrendered {
		left.Epoch = 0
	}
	l.mu.Unlock()
	if err := l.journal.SetLease(left); err != nil {
		l.log.Warn("could not write the lease to the journal: a restart of the agent would end running tasks", "err", err)
	}
}

// SaveChanges stores the lease after every change until ctx ends, at most once per
// heartbeat. It is separate from the session, which a slow disk must not delay.
func (l *Lease) SaveChanges(ctx context.Context) {
	for wait.Signal(ctx, l.unsaved) == nil {
		l.Save()
	}
}
