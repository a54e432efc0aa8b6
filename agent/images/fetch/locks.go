package fetch

import (
	"context"
	"sync"
	"time"

	"ecs/internal/wait"
)

// locks keeps two downloads from fetching the same layer at once. The locks only avoid duplicate work, so a download
// takes over a lock if the holder's source is down. The new holder's source may work, and if it does not, the tasks
// that wait for it must see that failure. The zero value is ready to use, and is safe for concurrent use.
type locks struct {
	mu      sync.Mutex
	holders map[string]*holder
}

type holder struct {
	job *Job
	// released is closed when the holder no longer has the lock.
	released chan struct{}
}

// take waits for the lock with a name, or returns the error of ctx. release may be called repeatedly.
func (l *locks) take(ctx context.Context, name string, job *Job) (release func(), _ error) {
	own := &holder{job: job, released: make(chan struct{})}
	for other := l.tryTake(name, own); other != nil; other = l.tryTake(name, own) {
		if err := wait.Either(ctx, lookEvery, other.released, nil); err != nil {
			return nil, err
		}
	}
	return sync.OnceFunc(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.holders[name] == own {
			delete(l.holders, name)
		}
		close(own.released)
	}), nil
}

// tryTake gives a lock to own and returns nil, or returns the holder to wait for.
func (l *locks) tryTake(name string, own *holder) (other *holder) {
	l.mu.Lock()
	defer l.mu.Unlock()
	other = l.holders[name]
	if other != nil && other.job.monitor.Check(time.Time{}) == nil {
		return other
	}
	if l.holders == nil {
		l.holders = make(map[string]*holder)
	}
	l.holders[name] = own
	return nil
}
