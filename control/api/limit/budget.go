package limit

import (
	"sync"
	"time"

	"ecs/proto/api"
)

// Budget limits the memory for output in all answers that are being sent.
type Budget struct {
	total int64
	mu    struct {
		sync.Mutex
		used    int64
		answers int // that use it
	}
	times RetryTimes
}

// NewBudget returns a budget of total bytes.
func NewBudget(total int64) *Budget { return &Budget{total: total} }

// Total returns the size of the budget in bytes.
func (b *Budget) Total() int64 { return b.total }

// Reserve reserves n bytes. It returns false if they are not available.
func (b *Budget) Reserve(n int64) bool {
	if n == 0 {
		return true // most answers: their output is in the replicated state
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if n > b.total-b.mu.used {
		return false
	}
	b.mu.used += n
	b.mu.answers++
	return true
}

// Release returns n reserved bytes to the budget.
func (b *Budget) Release(n int64) {
	if n == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.used -= n
	b.mu.answers--
	b.times.Freed(1, time.Now())
}

// Refusal returns the problem for a request whose output exceeds the budget.
func (b *Budget) Refusal(owner, instead string) *api.Problem {
	b.mu.Lock()
	defer b.mu.Unlock()
	return &api.Problem{Code: api.CodeBusy, RetryAfter: b.times.Next(owner, b.mu.answers, time.Now()),
		Detail: "this node is sending too many answers with output; " + instead}
}
