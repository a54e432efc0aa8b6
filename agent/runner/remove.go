package runner

import (
	"context"
	"sync"
	"time"

	"ecs/internal/wait"
)

// The removal of a container takes processor time from the tasks of a burst that still wait. So it is postponed
// until the burst is over, within these limits.
const (
	maxPostponed = 128             // containers
	postponeFor  = 5 * time.Second // for each container; shorter than a lease, so that the fence need not end it
	// The memory that these containers used may add up to 1/postponedPart of the node's. Their reservations
	// have ended, but files in /dev/shm and on the disk stay until the removal.
	postponedPart = 16
	// burstGap is how long the next tasks may take to arrive. The leader sends them once it has the last results.
	burstGap = 100 * time.Millisecond
)

// removeFor limits all tries to remove a container. After that the sweeper removes it.
const removeFor = 10 * time.Minute

// remover removes the containers of a node, a few at a time, so that a slow engine still has time
// for running containers.
type remover struct {
	slots chan struct{} // one for each removal in progress
	burst burst
}

// remove retries until the container is removed, or leaves it to the sweeper.
func (m *remover) remove(ctx context.Context, c *container) {
	ctx, cancel := context.WithTimeout(ctx, removeFor)
	defer cancel()
	pauses := retryPauses()
	for ctx.Err() == nil {
		err := m.removeInTurn(ctx, c)
		if err == nil {
			return
		}
		c.metrics.IncrCounter([]string{"agent", "remove_failures"}, 1)
		c.log.Warn("could not remove a container, retrying", "err", err)
		_ = pauses.Wait(ctx)
	}
	c.leftover = true
	c.log.Error("could not remove a container; the sweeper will")
}

func (m *remover) removeInTurn(ctx context.Context, c *container) error {
	if err := wait.Send(ctx, m.slots, struct{}{}); err != nil {
		return err
	}
	defer func() { <-m.slots }()
	return c.remove(ctx)
}

// burst knows whether attempts are being started. Its methods are safe for concurrent use.
type burst struct {
	mu        sync.Mutex
	starting  int
	calm      chan struct{} // closed when starting becomes 0
	postponed int
	memory    int64 // how much more the containers that are postponed may have used
}

// enter counts an attempt until its program has ended or has run for a while. leave can be called several times.
func (b *burst) enter() (leave func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.starting++; b.starting == 1 {
		b.calm = make(chan struct{})
	}
	return sync.OnceFunc(func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.starting--; b.starting == 0 {
			close(b.calm)
		}
	})
}

// current returns a channel that is closed when no attempt is being started, or nil if none is.
func (b *burst) current() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.starting == 0 {
		return nil
	}
	return b.calm
}

// await returns when a container that has used that many bytes of memory is to be removed. The container does not wait
// once diskNeeded is closed, because the files of many ended tasks can fill the disk.
func (b *burst) await(ctx context.Context, memory int64, diskNeeded <-chan struct{}) {
	if !b.count(1, memory) {
		return
	}
	defer b.count(-1, -memory)
	ctx, cancel := context.WithTimeout(ctx, postponeFor)
	defer cancel()
	for calm := b.current(); calm != nil && ctx.Err() == nil; calm = b.current() {
		select {
		case <-calm:
			_ = wait.Sleep(ctx, burstGap)
		case <-diskNeeded:
			return
		case <-ctx.Done():
		}
	}
}

// count adds to what is postponed, unless that would exceed a limit.
func (b *burst) count(containers int, memory int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.postponed+containers > maxPostponed || memory > b.memory {
		return false
	}
	b.postponed, b.memory = b.postponed+containers, b.memory-memory
	return true
}
