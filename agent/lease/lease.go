// Package lease decides how long attempts may run without contact with the leader.
//
// Contact is the time at which the node sent the last heartbeat that the leader has answered. An
// attempt is abandoned at contact plus the length of its lease minus task.FenceAhead, so it has
// ended before the leader may place it elsewhere.
package lease

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"ecs/agent/journal"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// The lease abandons an attempt for these reasons. An abandoned attempt is ended and not reported.
var (
	ErrLapsed    = errors.New("the attempt's lease lapsed")
	ErrForgotten = errors.New("the attempt does not belong to this node any more")
)

// watchEvery is the longest time between two checks of the deadlines. Go's timers stop while the
// machine is suspended, but the lease's clock does not.
const watchEvery = 250 * time.Millisecond

// Lease is what the leader has promised to this node: the registration's epoch, and for
// each attempt that it will not be placed elsewhere before its deadline. All methods are
// safe for concurrent use.
//
// Every method first applies the deadlines that have passed. So if the process was paused
// for a long time, lapsed attempts are ended before anything can renew them.
type Lease struct {
	now     func() time.Duration
	wake    chan struct{} // one slot: a deadline was added or changed
	journal *journal.Journal
	log     *slog.Logger
	unsaved chan struct{} // one slot: the journal has to be updated
	saving  sync.Mutex
	pool    Pool

	mu struct {
		sync.Mutex
		// contact is when the last heartbeat that the leader has answered was sent.
		// Deadlines are relative to it.
		contact time.Duration
		length  time.Duration // the registration's lease
		epoch   uint64        // 0: not registered
		held    map[task.AttemptID]hold
		boot    string // identifies the boot of the machine
		// void is closed when the last Hello, or the one being prepared, is no longer
		// correct: the epoch or an attempt has lapsed.
		void chan struct{}
		// surrendered means that no later process may resume the epoch.
		surrendered bool
	}
}

// hold is one attempt under the lease.
type hold struct {
	length time.Duration
	// lapse is called once, under the lock, if the deadline passes while the attempt is
	// held, or if the leader does not want the attempt any more. It must not block or
	// call the lease.
	lapse context.CancelCauseFunc
	// extend tells the attempt's container, if any, when its lease now ends. It must
	// not block, and is not called under the lock.
	extend func(end time.Duration)
	told   time.Duration // the last end that extend got
	phase  time.Duration // random, so that not all containers are woken at the same moment
}

// steps is in how many steps a container learns of the part of its lease that exceeds the default.
const steps = 30

// isDue reports whether the container has to be told a new end. That wakes its init and makes the fence write a
// file, which is most of what an idle task costs. So a long lease moves in steps, and the container's end is at
// most one step early, and never late. Once half of the lease has passed without contact, it gets the exact end.
func (h hold) isDue(end, now time.Duration) bool {
	step := max((h.length-task.DefaultLease)/steps, 1)
	return h.extend != nil && end > h.told && ((end+h.phase)/step > (h.told+h.phase)/step || end-now < h.length/2)
}

// Pool is the pool of warm containers, which live as long as the registration. Its methods must
// not block.
type Pool interface {
	Extend(end time.Duration)
	Lapse()
}

// New returns the lease of a node that is not registered. now has to read CLOCK_BOOTTIME.
func New(now func() time.Duration, pool Pool, j *journal.Journal, log *slog.Logger) *Lease {
	l := &Lease{now: now, pool: pool, journal: j, log: log, wake: make(chan struct{}, 1), unsaved: make(chan struct{}, 1)}
	l.mu.held = map[task.AttemptID]hold{}
	l.mu.length = task.DefaultLease
	l.mu.void = make(chan struct{})
	return l
}

// Begin is called before a Hello is prepared. It returns the epoch to resume, or 0 for a
// new registration, and a channel that is closed when the Hello, or the session that
// results from it, is no longer valid.
func (l *Lease) Begin() (epoch uint64, void <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	if wait.IsClosed(l.mu.void) {
		l.mu.epoch = 0
		l.mu.void = make(chan struct{})
	}
	return l.mu.epoch, l.mu.void
}

// Welcome accepts the epoch that the leader has granted for the Hello sent at the given
// time. It returns false if that Hello is no longer valid, or if the epoch is not the one
// that was to be resumed.
//
// A registration was committed, so it counts as contact. A resumption was not, so contact
// is only updated by the first heartbeat. Attempts in forget are abandoned first: they
// may be placed elsewhere as soon as their current lease is over.
func (l *Lease) Welcome(void <-chan struct{}, epoch uint64, sent, length time.Duration, forget ...task.AttemptID) bool {
	defer l.extendAll()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	if wait.IsClosed(void) || epoch == 0 || l.mu.epoch != 0 && l.mu.epoch != epoch {
		return false
	}
	for _, id := range forget {
		if h, ok := l.mu.held[id]; ok {
			delete(l.mu.held, id)
			h.lapse(ErrForgotten)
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
	wait.Notify(l.wake)
	return true
}

// Renew sets contact to the time when the answered heartbeat was sent. It returns false
// if the answer came too late.
func (l *Lease) Renew(epoch uint64, sent time.Duration) bool {
	defer l.extendAll()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	if wait.IsClosed(l.mu.void) || l.mu.epoch != epoch {
		return false
	}
	l.mu.contact = max(l.mu.contact, sent)
	wait.Notify(l.unsaved)
	return true
}

// Revoke ends the epoch because the leader reports that it is over. Attempts whose lease
// is not longer than the registration's lapse too.
func (l *Lease) Revoke() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	for id, h := range l.mu.held {
		if h.length <= l.mu.length {
			l.lapseLocked(id, h)
		}
	}
	l.voidLocked()
}

// Hold adds an attempt to the lease. It returns false if the attempt does not belong to
// the current epoch and must not be started.
func (l *Lease) Hold(id task.AttemptID, length time.Duration, lapse context.CancelCauseFunc) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	if l.mu.epoch == 0 || id.Epoch != l.mu.epoch || wait.IsClosed(l.mu.void) {
		return false
	}
	l.mu.held[id] = hold{length: max(length, l.mu.length), lapse: lapse}
	wait.Notify(l.wake)
	return true
}

// Holds reports whether the attempt may continue. It is checked before every call to the
// engine that starts the program or keeps it running.
func (l *Lease) Holds(id task.AttemptID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	_, ok := l.mu.held[id]
	return ok
}

// Release removes an attempt whose program has ended from the lease. It returns false if
// the lease lapsed before; the result must not be reported then.
func (l *Lease) Release(id task.AttemptID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	_, ok := l.mu.held[id]
	delete(l.mu.held, id)
	return ok
}

// State returns the epoch and the age of the last contact, for display.
func (l *Lease) State() (epoch uint64, age time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.contact == 0 {
		return l.mu.epoch, 0 // there was no contact yet
	}
	return l.mu.epoch, l.now() - l.mu.contact
}

// Watch applies deadlines in time, until ctx ends.
func (l *Lease) Watch(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		l.extendContainers()
		if left, found := l.next(); found {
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
func (l *Lease) next() (left time.Duration, found bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	now := l.now()
	for _, h := range l.mu.held {
		due := l.deadlineLocked(h.length) - now
		if !found || due < left {
			left, found = due, true
		}
	}
	return left, found
}

func (l *Lease) deadlineLocked(length time.Duration) time.Duration {
	return l.mu.contact + length - task.FenceAhead
}

func (l *Lease) expireLocked() {
	now := l.now()
	for id, h := range l.mu.held {
		if now >= l.deadlineLocked(h.length) {
			l.lapseLocked(id, h)
		}
	}
	if l.mu.epoch != 0 && now >= l.deadlineLocked(l.mu.length) {
		l.voidLocked()
	}
}

// lapseLocked abandons an attempt and invalidates the Hello in one step, so that no Hello
// can name the attempt in between.
func (l *Lease) lapseLocked(id task.AttemptID, h hold) {
	delete(l.mu.held, id)
	h.lapse(ErrLapsed)
	l.voidLocked()
}

func (l *Lease) voidLocked() {
	if !wait.IsClosed(l.mu.void) {
		close(l.mu.void)
		l.pool.Lapse()
		wait.Notify(l.unsaved)
	}
}

// End returns the current end of the attempt's lease, or the current time if the attempt
// is not held.
func (l *Lease) End(id task.AttemptID) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
	h, held := l.mu.held[id]
	if !held {
		return l.now()
	}
	return l.mu.contact + h.length
}

// Bind calls extend with the end of the attempt's lease, now and whenever a later one is due.
func (l *Lease) Bind(id task.AttemptID, extend func(end time.Duration)) {
	l.mu.Lock()
	h, held := l.mu.held[id]
	end := l.mu.contact + h.length
	if held {
		h.extend, h.told, h.phase = extend, end, rand.N(h.length)
		l.mu.held[id] = h
	}
	l.mu.Unlock()
	if held {
		extend(end)
	}
}

// extendAll passes a renewal on to the containers of attempts and to the warm ones.
func (l *Lease) extendAll() {
	l.extendContainers()
	l.mu.Lock()
	registered, end := l.mu.epoch != 0 && !wait.IsClosed(l.mu.void) && !l.mu.surrendered, l.mu.contact+l.mu.length
	l.mu.Unlock()
	if registered {
		l.pool.Extend(end)
	}
}

// extendContainers sends the containers the ends that are due. It does so without
// the lock, because a container may call the lease at the same time.
func (l *Lease) extendContainers() {
	type move struct {
		extend func(time.Duration)
		end    time.Duration
	}
	l.mu.Lock()
	var moves []move
	l.expireLocked()
	now := l.now()
	for id, h := range l.mu.held {
		if end := l.mu.contact + h.length; h.isDue(end, now) {
			h.told = end
			l.mu.held[id] = h
			moves = append(moves, move{h.extend, end})
		}
	}
	l.mu.Unlock()
	for _, m := range moves {
		m.extend(m.end)
	}
}

// Lapse ends the attempt's lease because its container reports that it is over.
func (l *Lease) Lapse(id task.AttemptID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if h, held := l.mu.held[id]; held {
		l.lapseLocked(id, h)
	}
}
