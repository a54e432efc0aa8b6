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

// NewBudget returns a budget. The parameter most is how much one owner can reserve while no other owner uses the budget.
// All owners together get less than twice that amount.
func NewBudget(most int64) *Budget { return &Budget{pool: shares.NewPool(2 * most)} }

// Most returns how much one owner can reserve while no other owner uses the budget.
func (b *Budget) Most() int64 { return b.pool.Most() }

// Reserve reserves n for the owner of the calling key. It returns false if that exceeds the owner's share.
func (b *Budget) Reserve(owner string, n int64) bool {
	if n == 0 {
		return true // the usual case: most answers have only output that is in the replicated state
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

// Refusal returns the problem for a request that Reserve has refused. In its message, the parameter what names the budget,
// and the parameter instead tells the caller what to do.
func (b *Budget) Refusal(owner, what, instead string) *api.Problem {
	return &api.Problem{Code: api.CodeBusy, RetryAfter: b.times.Next(owner, int(b.reservations.Load()), time.Now()),
		Detail: "the request exceeds the share that your key or team has of this node's " + what + "; " + instead}
}
