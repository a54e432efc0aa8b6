package room

import (
	"context"
	"slices"
	"sync"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// Receipts are committed when there are receiptsAtOnce of them, or after receiptsEvery.
	receiptsAtOnce = 200
	receiptsEvery  = 5 * time.Second
	// maxReceipts bounds the memory while there is no leader.
	maxReceipts = 100_000
)

// Receipts collects the tasks whose callers have got their results from this node, and commits many of them in one log
// entry. If a receipt is lost, its record stays for its retention. The methods may be called concurrently.
type Receipts struct {
	change     func(ctx context.Context, c state.Command, what string) error
	some, many chan struct{} // one slot each

	mu      sync.Mutex
	pending []task.ID
}

// NewReceipts returns Receipts that Run commits with change.
func NewReceipts(change func(ctx context.Context, c state.Command, what string) error) *Receipts {
	return &Receipts{change: change, some: make(chan struct{}, 1), many: make(chan struct{}, 1)}
}

// Add notes that the caller of a task has got its result. It does not block.
func (r *Receipts) Add(id task.ID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.pending) < maxReceipts {
		r.pending = append(r.pending, id)
	}
	wait.Notify(r.some)
	if len(r.pending) >= receiptsAtOnce {
		wait.Notify(r.many)
	}
}

// Run commits the receipts until ctx ends.
func (r *Receipts) Run(ctx context.Context) error {
	for wait.Signal(ctx, r.some) == nil {
		_ = wait.Either(ctx, receiptsEvery, r.many, nil) // the loops check ctx
		for ids := range slices.Chunk(r.take(), 2*receiptsAtOnce) {
			for r.change(ctx, state.NoteRead{Tasks: ids}, "note that results were read") != nil {
				if err := wait.Sleep(ctx, receiptsEvery); err != nil {
					return err
				}
			}
		}
	}
	return ctx.Err()
}

func (r *Receipts) take() []task.ID {
	r.mu.Lock()
	defer r.mu.Unlock()
	ids := r.pending
	r.pending = nil
	return ids
}
