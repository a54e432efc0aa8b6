package agent

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"ecs/agent/journal"
	"ecs/internal/task"
)

// Reasons for abandoning an attempt: it is ended and not reported.
var (
	errLapsed    = errors.New("the attempt's lease lapsed")
	errForgotten = errors.New("the attempt does not belong to this node any more")
	errLeaving   = errors.New("the node is leaving")
)

// watchEvery is how often deadlines are checked at least: Go's timers stop while the
// machine is suspended, but the lease's clock does not.
const watchEvery = 250 * time.Millisecond

// lease is what the leader has promised to this node: the registration's epoch, and for
// each attempt that it will not be placed elsewhere before its deadline. All methods are
// safe for concurrent use.
//
// Every method first applies the deadlines that have passed. So if the process was paused
// for a long time, lapsed attempts are ended before anything can renew them.
type lease struct {
	now     func() time.Duration
	wake    chan struct{} // one slot: a deadline was added or changed
	journal *journal.Journal
	log     *slog.Logger
	boot    string        // identifies the boot of the machine
	unsaved chan struct{} // one slot: the journal has to be updated
	saving  sync.Mutex
	// pool depends on the registration. Its methods don't block.
	pool interface {
		Extend(end time.Duration)
		Lapse()
	}

	mu struct {
		sync.Mutex
		// contact is when the last heartbeat that the leader has answered was sent.
		// Deadlines are relative to it.
		contact time.Duration
		length  time.Duration // the registration's lease
		epoch   uint64        // 0: not registered
		held    map[task.AttemptID]hold
		// void is closed when the last Hello, or the one being prepared, is no longer
		// correct: the epoch or an attempt has lapsed.
		void chan struct{}
		// parting means that no later process may resume the epoch.
		parting bool
	}
}

// hold is one attempt under the lease.
type hold struct {
	length time.Duration
	// lapse is called once, under the lock, if the deadline passes while the attempt is
	// held, or if the leader does not want the attempt any more. It must not block or
	// call the lease.
	lapse context.CancelCauseFunc
	// extend sends a later end to the attempt's container; nil if there is none. It must
	// not block, and is not called under the lock.
	extend func(end time.Duration)
}

func newLease(now func() time.Duration) *lease {
	l := &lease{now: now, wake: make(chan struct{}, 1), unsaved: make(chan struct{}, 1)}
	l.mu.held = map[task.AttemptID]hold{}
	l.mu.length = task.DefaultLease
	l.mu.void = make(chan struct{})
	l.pool = noPool{}
	return l
}

// noPool is used if there is no pool.
type noPool struct{}

func (noPool) Extend(time.Duration) {}
func (noPool) Lapse()               {}

// begin is called before a Hello is prepared. It returns the epoch to resume, or 0 for a
// new registration, and a channel that is closed when the Hello, or the session that
// results from it, is no longer valid.
func (l *lease) begin() (epoch uint64, void <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	if isClosed(l.mu.void) {
		l.mu.epoch = 0
		l.mu.void = make(chan struct{})
	}
	return l.mu.epoch, l.mu.void
}

// welcome accepts the epoch that the leader has granted for the Hello sent at the given
// time. It returns false if that Hello is no longer valid, or if the epoch is not the one
// that was to be resumed.
//
// A registration was committed, so it counts as contact. A resumption was not, so contact
// is only updated by the first heartbeat. Attempts in forget are abandoned first: they
// may be placed elsewhere as soon as their current lease is over.
func (l *lease) welcome(void <-chan struct{}, epoch uint64, sent, length time.Duration, forget ...task.AttemptID) bool {
	defer l.extendAll()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	if isClosed(void) || epoch == 0 || l.mu.epoch != 0 && l.mu.epoch != epoch {
		return false
	}
	for _, tok := range forget {
		if h, ok := l.mu.held[tok]; ok {
			delete(l.mu.held, tok)
			h.lapse(errForgotten)
		}
	}
	if l.mu.epoch == 0 {
		l.mu.epoch = epoch
		l.mu.contact = max(l.mu.contact, sent)
	}
	if length <= task.FenceAhead {
		length = task.DefaultLease
	}
	l.mu.length = length
	notify(l.wake)
	return true
}

// renew sets contact to the time when the answered heartbeat was sent. It returns false
// if the answer came too late.
func (l *lease) renew(epoch uint64, sent time.Duration) bool {
	defer l.extendAll()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	if isClosed(l.mu.void) || l.mu.epoch != epoch {
		return false
	}
	l.mu.contact = max(l.mu.contact, sent)
	notify(l.unsaved)
	return true
}

// revoke ends the epoch because the leader reports that it is over. Attempts whose lease
// is not longer than the registration's lapse too.
func (l *lease) revoke() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	for tok, h := range l.mu.held {
		if h.length <= l.mu.length {
			l.lapseLocked(tok, h)
		}
	}
	l.voidLocked()
}

// hold adds an attempt to the lease. It returns false if the attempt does not belong to
// the current epoch and must not be started.
func (l *lease) hold(tok task.AttemptID, length time.Duration, lapse context.CancelCauseFunc) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	if l.mu.epoch == 0 || tok.Epoch != l.mu.epoch || isClosed(l.mu.void) {
		return false
	}
	l.mu.held[tok] = hold{length: max(length, l.mu.length), lapse: lapse}
	notify(l.wake)
	return true
}

// holds reports whether the attempt may continue. It is checked before every call to the
// engine that starts the program or keeps it running.
func (l *lease) holds(tok task.AttemptID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	_, ok := l.mu.held[tok]
	return ok
}

// release removes an attempt whose program has ended from the lease. It returns false if
// the lease lapsed before; the result must not be reported then.
func (l *lease) release(tok task.AttemptID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	_, ok := l.mu.held[tok]
	delete(l.mu.held, tok)
	return ok
}

// state returns the epoch and the age of the last contact, for people.
func (l *lease) state() (epoch uint64, age time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.contact == 0 {
		return l.mu.epoch, 0 // there was no contact yet
	}
	return l.mu.epoch, l.now() - l.mu.contact
}

// watch applies deadlines in time, until ctx ends.
func (l *lease) watch(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		if left, any := l.next(); any {
			timer.Reset(min(left, watchEvery))
		} else {
			timer.Stop()
		}
		select {
		case <-timer.C:
		case <-l.wake:
		case <-ctx.Done():
			return
		}
	}
}

// next applies deadlines and returns the time until the next one.
func (l *lease) next() (left time.Duration, any bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	now := l.now()
	for _, h := range l.mu.held {
		due := l.deadlineLocked(h.length) - now
		if !any || due < left {
			left, any = due, true
		}
	}
	return left, any
}

func (l *lease) deadlineLocked(length time.Duration) time.Duration {
	return l.mu.contact + length - task.FenceAhead
}

func (l *lease) expireLocked() {
	now := l.now()
	for tok, h := range l.mu.held {
		if now >= l.deadlineLocked(h.length) {
			l.lapseLocked(tok, h)
		}
	}
	if l.mu.epoch != 0 && now >= l.deadlineLocked(l.mu.length) {
		l.voidLocked()
	}
}

// lapseLocked abandons an attempt and invalidates the Hello in one step, so that no Hello
// can name the attempt in between.
func (l *lease) lapseLocked(tok task.AttemptID, h hold) {
	delete(l.mu.held, tok)
	h.lapse(errLapsed)
	l.voidLocked()
}

func (l *lease) voidLocked() {
	if !isClosed(l.mu.void) {
		close(l.mu.void)
		l.pool.Lapse()
		notify(l.unsaved)
	}
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}
