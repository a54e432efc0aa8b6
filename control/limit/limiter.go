// Package limit enforces each caller's rate limit and concurrency limit. It also tells refused callers when to
// retry. It knows nothing of HTTP.
package limit

import (
	"container/list"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// Bound is the limit for one caller. A zero Rate or AtOnce means no limit.
type Bound struct {
	Rate   float64 // requests a second
	Burst  int     // how many requests may come at once after a pause
	AtOnce int     // requests in progress at the same time
}

// Excess is the error for a request that exceeds a limit.
type Excess struct {
	Limit      string // name of the limit, as callers see it
	RetryAfter time.Duration
}

// Error returns the name of the limit.
func (e *Excess) Error() string { return "limit " + e.Limit + " exceeded" }

// Limiter counts the requests of many callers. A caller is identified by a string, such
// as an API key or an address. If there are too many callers, the least recently seen one
// is forgotten, and its count starts again. Callers with a request in progress are never
// forgotten. Its methods may be called concurrently.
type Limiter struct {
	most  int
	mu    sync.Mutex
	known map[string]*list.Element
	order *list.List // holds *usage values, the most recently seen first
}

// usage is the current usage of one caller.
type usage struct {
	who    string
	tokens *rate.Limiter // nil if the caller has had no rate limit yet
	atOnce int
	ends   RetryTimes // measures how fast the caller's requests end
}

// New returns a Limiter that remembers at most the given number of callers.
func New(most int) *Limiter {
	return &Limiter{most: most, known: make(map[string]*list.Element), order: list.New()}
}

// of finds or adds a caller. l.mu must be held.
func (l *Limiter) of(who string) *usage {
	if e := l.known[who]; e != nil {
		l.order.MoveToFront(e)
		return e.Value.(*usage)
	}
	l.evict()
	u := &usage{who: who}
	l.known[who] = l.order.PushFront(u)
	return u
}

// maxExamined limits how many callers are examined to find one that can be forgotten.
const maxExamined = 16

// evict forgets the least recently seen caller. Callers with requests in progress are
// moved to the front, so that they are not examined each time.
func (l *Limiter) evict() {
	for range maxExamined {
		last := l.order.Back()
		if last == nil || len(l.known) < l.most {
			return
		}
		u := last.Value.(*usage)
		if u.atOnce > 0 {
			l.order.MoveToFront(last)
			continue
		}
		l.order.Remove(last)
		delete(l.known, u.who)
	}
}

// bucket returns the caller's token bucket, adjusted to the current limits in b.
func (u *usage) bucket(b Bound, now time.Time) *rate.Limiter {
	if u.tokens == nil {
		u.tokens = rate.NewLimiter(rate.Limit(b.Rate), b.Burst)
	} else if u.tokens.Burst() != b.Burst || u.tokens.Limit() != rate.Limit(b.Rate) {
		u.tokens.SetLimitAt(now, rate.Limit(b.Rate))
		u.tokens.SetBurstAt(now, b.Burst)
	}
	return u.tokens
}

// wait returns how long it takes until the bucket has a whole token.
func (u *usage) wait(b Bound, now time.Time) time.Duration {
	missing := 1 - u.bucket(b, now).TokensAt(now)
	if missing <= 0 {
		return 0
	}
	return time.Duration(missing / b.Rate * float64(time.Second))
}

// Take counts a request. The caller must call end once, when the request is over. The
// error is an *Excess with names[0] if the rate is exceeded, and with names[1] if too
// many requests are in progress.
func (l *Limiter) Take(who string, b Bound, names [2]string, now time.Time) (end func(), err error) {
	if b.Rate <= 0 && b.AtOnce <= 0 {
		return func() {}, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	u := l.of(who)
	if b.AtOnce > 0 && u.atOnce >= b.AtOnce {
		return nil, &Excess{Limit: names[1], RetryAfter: u.ends.Next("", u.atOnce, now)}
	}
	if b.Rate > 0 {
		if wait := u.wait(b, now); wait > 0 {
			return nil, &Excess{Limit: names[0], RetryAfter: wait}
		}
		u.tokens.AllowN(now, 1)
	}
	if b.AtOnce <= 0 {
		return func() {}, nil
	}
	u.atOnce++
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		u.atOnce--
		u.ends.Freed(1, time.Now())
	}, nil
}

// Check returns an *Excess with the given name if no token is left. It takes none.
func (l *Limiter) Check(who string, b Bound, name string, now time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.known[who] == nil {
		return nil
	}
	if wait := l.of(who).wait(b, now); wait > 0 {
		return &Excess{Limit: name, RetryAfter: wait}
	}
	return nil
}

// Spend takes a token, if there is one.
func (l *Limiter) Spend(who string, b Bound, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.of(who).bucket(b, now).AllowN(now, 1)
}

// Refund returns a token that was spent. A bucket never holds more than its burst.
func (l *Limiter) Refund(who string, b Bound, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.of(who).bucket(b, now).AllowN(now, -1)
}
