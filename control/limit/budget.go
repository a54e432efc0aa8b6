package limit

import (
	"sync/atomic"
	"time"

	"ecs/internal/shares"
	"ecs/proto/api"
)

// Budget is a shares.Pool that tells refused callers when to try again. Its methods may be called
// concurrently.
type Budget struct {
	pool         *shares.Pool
	reservations atomic.Int64
	times        RetryTimes
}

// NewBudget returns a budget of which an owner that is alone can reserve most. All owners together get
// less than twice as much.
func NewBudget(most int64) *Budget { return &Budget{pool: shares.NewPool(2 * most)} }

// Most returns how much an owner can reserve if it is alone.
func (b *Budget) Most() int64 { return b.pool.Most() }

// Reserve reserves n for the owner of the calling key. It returns false if that exceeds the owner's share.
func (b *Budget) Reserve(owner string, n int64) bool {
	if n == 0 {
		return true // most answers: their output is in the replicated state
	}
	if !b.pool.Take(owner, n) {
		return false
	}
	b.reservations.Add(1)
	return true
}

// Release ends one reservation.
func (b *Budget) Release(owner string, n int64) {
	if n == 0 {
		return
	}
	b.pool.Release(owner, n)
	b.reservations.Add(-1)
	b.times.Freed(1, time.Now())
}

// Refusal returns the problem for a request that Reserve has refused. what names the budget, and instead
// is the advice for the caller.
func (b *Budget) Refusal(owner, what, instead string) *api.Problem {
	return &api.Problem{Code: api.CodeBusy, RetryAfter: b.times.Next(owner, int(b.reservations.Load()), time.Now()),
		Detail: "the request exceeds the share that your key or team has of this node's " + what + "; " + instead}
}
