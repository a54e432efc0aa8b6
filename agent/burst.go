package agent

import (
	"context"
	"sync"
	"time"
)

// The removal of a container takes processor time from the tasks of a burst that still wait. So it is put off
// until the burst is over, within these limits.
const (
	maxPutOff = 128             // containers
	putOffFor = 5 * time.Second // each; less than a lease, at whose end the fence would have to end it
	// putOffPart: the containers may have used this part of the node's memory together. Their reservations have
	// ended, but files in /dev/shm and on the disk stay until the removal.
	putOffPart = 16
	// burstGap is how long the next tasks may take to arrive. The leader sends them once it has the last results.
	burstGap = 100 * time.Millisecond
)

// burst knows whether attempts are being started. Its methods are safe for concurrent use.
type burst struct {
	mu       sync.Mutex
	starting int
	calm     chan struct{} // closed when starting becomes 0
	putOff   int
	memory   int64 // how much more the containers that are put off may have used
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

// await returns when a container that has used that many bytes of memory is to be removed.
func (b *burst) await(ctx context.Context, memory int64) {
	if !b.count(1, memory) {
		return
	}
	defer b.count(-1, -memory)
	ctx, cancel := context.WithTimeout(ctx, putOffFor)
	defer cancel()
	for calm := b.current(); calm != nil && ctx.Err() == nil; calm = b.current() {
		select {
		case <-calm:
			sleep(ctx, burstGap)
		case <-ctx.Done():
		}
	}
}

// count adds to what is put off, unless that would exceed a limit.
func (b *burst) count(containers int, memory int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.putOff+containers > maxPutOff || memory > b.memory {
		return false
	}
	b.putOff, b.memory = b.putOff+containers, b.memory-memory
	return true
}
