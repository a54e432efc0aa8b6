package runner

import (
	"context"
	"sync"
	"time"

	"ecs/internal/wait"
)

// Removing a container takes CPU time away from tasks that are starting. While many tasks start in a burst, removals
// are therefore postponed until the burst is over. These constants limit the postponement.
const (
	// maxPostponed is how many containers may wait for their removal at the same time.
	maxPostponed = 128
	// maxRemovalDelay is the longest time that a container's removal is postponed. It is shorter than the container's
	// lease, which is no longer renewed once the attempt has ended. If the lease ran out before the removal, the fence
	// would have to kill the container.
	maxRemovalDelay = 5 * time.Second
	// postponedMemoryDivisor limits the memory of the containers that wait for removal:
	//
	//	sum of their peak memory use <= the node's memory / postponedMemoryDivisor
	//
	// The node already offers their memory to new tasks, but their files may still occupy some of it, in /dev/shm or in
	// the page cache.
	postponedMemoryDivisor = 16
	// A burst of task starts is over once burstGap has passed with no task starting. Shorter gaps occur within a burst,
	// because the leader sends more tasks only after it has received the results of the previous ones.
	burstGap = 100 * time.Millisecond
)

// removeRetryLimit is how long a runner keeps trying to remove a container. After that time, the container is left to
// the agent's periodic cleanup (the sweeper).
const removeRetryLimit = 10 * time.Minute

// remover removes the containers of a node. It removes only a few at a time, so that a slow Docker daemon still has
// time for the running containers.
type remover struct {
	slots chan struct{} // slots is a semaphore that holds one element for each removal in progress.
	burst burst
}

// remove tries to remove a container until it succeeds or removeRetryLimit has passed. If it fails, it marks the
// container as a leftover, which the agent's periodic cleanup removes later.
func (m *remover) remove(ctx context.Context, c *container) {
	ctx, cancel := context.WithTimeout(ctx, removeRetryLimit)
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

// burst tracks whether any attempts are starting, and postpones the removal of containers meanwhile. Its methods are
// safe for concurrent use.
type burst struct {
	mu        sync.Mutex
	starting  int
	idle      chan struct{} // idle is closed when burst.starting drops to 0.
	postponed int
	// memoryBudget is how many more bytes the containers that wait for removal may occupy. Each waiting container
	// counts with its peak memory use.
	memoryBudget int64
}

// enter records that an attempt is starting, which postpones the removal of containers. The attempt calls leave when it
// no longer counts as starting, for example when its program has ended or has run for a while. Calling leave more than
// once is harmless.
func (b *burst) enter() (leave func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.starting++; b.starting == 1 {
		b.idle = make(chan struct{})
	}
	return sync.OnceFunc(func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.starting--; b.starting == 0 {
			close(b.idle)
		}
	})
}

// current returns a channel that is closed as soon as no attempt is starting any more. It returns nil if no attempt is
// starting now.
func (b *burst) current() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.starting == 0 {
		return nil
	}
	return b.idle
}

// await delays the removal of a container while other attempts are starting, for at most maxRemovalDelay. It returns
// early if diskNeeded is closed, which means that the disk is getting full and the container's files must go.
//
// memory is the container's peak memory use in bytes. There is no delay if too many containers, or too much memory in
// total, would then be waiting for removal.
func (b *burst) await(ctx context.Context, memory int64, diskNeeded <-chan struct{}) {
	if !b.addPostponed(1, memory) {
		return
	}
	defer b.addPostponed(-1, -memory)
	ctx, cancel := context.WithTimeout(ctx, maxRemovalDelay)
	defer cancel()
	for idle := b.current(); idle != nil && ctx.Err() == nil; idle = b.current() {
		select {
		case <-idle:
			_ = wait.Sleep(ctx, burstGap)
		case <-diskNeeded:
			return
		case <-ctx.Done():
		}
	}
}

// addPostponed records that a number of containers are waiting for removal. The parameter memory is their peak memory
// use in bytes, which is subtracted from b.memoryBudget. A call with negative arguments undoes an earlier call.
//
// It changes nothing and returns false if more than maxPostponed containers would be waiting, or if their memory does
// not fit in the budget.
func (b *burst) addPostponed(containers int, memory int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.postponed+containers > maxPostponed || memory > b.memoryBudget {
		return false
	}
	b.postponed, b.memoryBudget = b.postponed+containers, b.memoryBudget-memory
	return true
}
