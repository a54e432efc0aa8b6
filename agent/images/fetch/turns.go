package fetch

import (
	"context"
	"slices"
	"sync"
)

// manyOwners is how many owners can run their maximum number of downloads at the same time.
const manyOwners = 4

// turns limits how many downloads run at once, in total and for each owner. The limit for each owner keeps one owner's
// slow registry from delaying the others. A download that no task waits for is cancelled as soon as another download
// needs its turn. turns is safe for concurrent use.
type turns struct {
	each int

	mu sync.Mutex
	// running and waiting are in the order of arrival.
	running, waiting []*turn
}

// turn represents one download that is running or waiting to run.
type turn struct {
	owner string
	job   *Job
	// granted is closed when the download may begin.
	granted chan struct{}
}

func (t *turn) isAbandoned() bool { return t.job.waiters.Load() == 0 }

// take waits for a turn, or returns the error of ctx. Call end after the download.
func (t *turns) take(ctx context.Context, owner string, job *Job) (end func(), _ error) {
	own := &turn{owner: owner, job: job, granted: make(chan struct{})}
	job.abandoned.Store(new(func() { t.change(func() {}) }))
	t.change(func() { t.waiting = append(t.waiting, own) })
	end = func() {
		t.change(func() {
			t.running = without(t.running, own)
			t.waiting = without(t.waiting, own)
		})
	}
	select {
	case <-own.granted:
		return end, nil
	case <-ctx.Done():
		end()
		return nil, ctx.Err()
	}
}

// change calls edit under the lock, and then grants the turns that have become possible. A waiting download is
// cancelled if no task waits for it any more.
func (t *turns) change(edit func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	edit()
	t.waiting = slices.DeleteFunc(t.waiting, func(next *turn) bool {
		if t.makeRoomLocked(next) {
			t.running = append(t.running, next)
			close(next.granted)
			return true
		}
		if next.isAbandoned() {
			next.job.cancel()
			return true
		}
		return false
	})
}

// makeRoomLocked reports whether a download can begin. It cancels an abandoned download if that helps.
func (t *turns) makeRoomLocked(next *turn) bool {
	rivals := slices.DeleteFunc(slices.Clone(t.running), func(other *turn) bool { return other.owner != next.owner })
	if len(rivals) < t.each {
		if len(t.running) < t.each*manyOwners {
			return true
		}
		rivals = t.running
	}
	if next.isAbandoned() {
		return false
	}
	// The newest download is cancelled first, because it loses the least work.
	for _, other := range slices.Backward(rivals) {
		if other.isAbandoned() {
			other.job.cancel()
			t.running = without(t.running, other)
			return true
		}
	}
	return false
}

func without(all []*turn, one *turn) []*turn {
	return slices.DeleteFunc(all, func(other *turn) bool { return other == one })
}
