package runner

import (
	"context"
	"log/slog"
	"sync"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// IdentityKeeper brings the newest identity tokens to the container of an attempt. Its methods are safe for concurrent
// use.
type IdentityKeeper struct {
	wanted  bool          // wanted is true if the task's container gets tokens.
	changed chan struct{} // changed has one slot, and tells follow to look at mu again.

	mu struct {
		sync.Mutex
		files     task.IdentityFiles
		pending   bool                   // pending is true if the container has not been given the files.
		container runtime.IdentityHolder // container is nil until the program runs.
	}
}

// newIdentityKeeper returns the keeper of an attempt. files is nil if the agent has restarted and adopts the attempt.
// The container then keeps its tokens until the leader sends new ones.
func newIdentityKeeper(s *task.Spec, files task.IdentityFiles) *IdentityKeeper {
	k := &IdentityKeeper{wanted: s.HasIdentityFiles(), changed: make(chan struct{}, 1)}
	k.mu.files = files
	return k
}

// Set replaces the attempt's tokens. It does not block.
func (k *IdentityKeeper) Set(files task.IdentityFiles) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.files, k.mu.pending = files, true
	wait.Notify(k.changed)
}

// give returns the newest tokens for a container that is about to be created.
func (k *IdentityKeeper) give() task.IdentityFiles {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.pending = false
	return k.mu.files
}

// started is told the container in which the program runs.
func (k *IdentityKeeper) started(c runtime.Container) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.container, _ = c.(runtime.IdentityHolder)
	if k.mu.pending {
		wait.Notify(k.changed)
	}
}

// keep keeps the container's tokens up to date until end is called.
func (k *IdentityKeeper) keep(ctx context.Context, log *slog.Logger) (end func()) {
	if !k.wanted {
		return func() {}
	}
	return inBackground(ctx, func(ctx context.Context) { k.follow(ctx, log) })
}

// follow writes new tokens into the container until ctx ends. It retries, because a disk may be full for a while.
func (k *IdentityKeeper) follow(ctx context.Context, log *slog.Logger) {
	for pauses := retryPauses(); ctx.Err() == nil; {
		if err := k.writePending(); err != nil {
			log.Warn("could not renew the identity tokens, retrying", "err", err)
			_ = wait.Either(ctx, pauses.Next(), k.changed, nil)
			continue
		}
		pauses = retryPauses()
		_ = wait.Signal(ctx, k.changed)
	}
}

func (k *IdentityKeeper) writePending() error {
	k.mu.Lock()
	files, container := k.mu.files, k.mu.container
	isDue := k.mu.pending && container != nil
	if isDue {
		k.mu.pending = false
	}
	k.mu.Unlock()
	if !isDue {
		return nil
	}
	err := container.SetIdentity(files)
	if err != nil {
		k.mu.Lock()
		k.mu.pending = true
		k.mu.Unlock()
	}
	return err
}
