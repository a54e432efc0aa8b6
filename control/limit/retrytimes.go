package limit

import (
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// soonest and latest limit when a refused caller is told to come back.
	soonest = time.Second
	latest  = 5 * time.Minute
	// crowded is the period over which retries are spread when very many callers are refused.
	crowded = 30 * time.Second
	// The rate at which places become free is measured over the last rateSpan, or over the
	// last ratePlaces places if those took longer.
	rateSpan   = 10 * time.Second
	ratePlaces = 8
)

// freeing measures how fast places become free in a queue or under another limit. The zero value begins to
// measure when it is first used.
type freeing struct {
	last   time.Time     // when a place last became free, or when the measurement began
	span   time.Duration // the length of the measured period, which ends at the time in last
	places float64       // how many places became free during span
}

// count adds places that became free.
func (f *freeing) count(n int, now time.Time) {
	if f.last.IsZero() {
		f.last = now
	}
	f.span += max(0, now.Sub(f.last))
	f.places += float64(n)
	f.last = now
	// Older measurements fade.
	if over := min(float64(f.span)/float64(rateSpan), f.places/ratePlaces); over > 1 {
		f.span = time.Duration(float64(f.span) / over)
		f.places /= over
	}
}

// rate returns the average time between two freed places, and the expected wait for the next one. The expected wait is at
// least the time that has passed since a place last became free.
func (f *freeing) rate(now time.Time) (each, next time.Duration) {
	if f.last.IsZero() {
		f.last = now
	}
	silence := max(0, now.Sub(f.last))
	if f.places == 0 {
		return silence, silence
	}
	each = time.Duration(float64(f.span) / f.places)
	return each, max(each, silence)
}

// shortage measures for how long a limit has been refusing callers. A shortage ends when as many places have become free
// as were occupied at the last refusal, or when that refusal is so old that every refused caller should have retried. The
// zero value means that there is no shortage.
type shortage struct {
	began time.Time // the first refusal
	last  time.Time // the last refusal
	left  int       // how many places have yet to become free
}

// refuse counts a refusal, and returns how long ago the shortage began.
func (s *shortage) refuse(taken int, now time.Time) time.Duration {
	if s.left == 0 || now.Sub(s.last) > 2*latest {
		s.began = now
	}
	s.last, s.left = now, taken
	return now.Sub(s.began)
}

// free counts places that became free.
func (s *shortage) free(n int) { s.left = max(0, s.left-n) }

// RetryTimes computes when a caller should retry after a full queue or another limit has refused it. It measures how fast
// places (slots under the limit) become free, and assigns each refused caller the time of the next free place, so that the
// callers do not all retry at once. The zero value is ready for use. Its methods may be called concurrently.
type RetryTimes struct {
	mu       sync.Mutex
	freeing  freeing
	shortage shortage
	assigned map[string]time.Time // the last time assigned to a caller of each key
	swept    time.Time
}

// Freed counts places that became free at the bound.
func (t *RetryTimes) Freed(n int, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.freeing.count(n, now)
	t.shortage.free(n)
}

// Next returns how long a refused caller should wait before it retries. taken is the number of occupied places. Freed
// places are shared among the refused keys, so a key that is refused often delays only its own callers.
//
// Some callers retry too early or never, so their assigned times go unused. The wait is therefore capped: it is never much
// longer than the time needed to free all places that are occupied now.
//
// The measured rate is far too low after an idle period or a short stall. So the waits are short at first, and grow
// towards what the measured rate suggests only while callers keep being refused.
func (t *RetryTimes) Next(key string, taken int, now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sweep(now)
	each, next := t.freeing.rate(now)
	age := max(soonest, t.shortage.refuse(taken, now))
	each, next = min(each, age), min(next, age)
	wait := next
	if last := t.assigned[key]; last.After(now) {
		wait = max(wait, last.Sub(now)+each*time.Duration(len(t.assigned)))
	}
	if most := min(latest, max(next, crowded, 3*min(age, each*time.Duration(taken)))); wait > most {
		t.assign(key, now.Add(most))
		return max(soonest, most-rand.N(most/2+1))
	}
	t.assign(key, now.Add(wait))
	return max(soonest, wait)
}

func (t *RetryTimes) assign(key string, at time.Time) {
	if t.assigned == nil {
		t.assigned = make(map[string]time.Time)
	}
	t.assigned[key] = at
}

// sweep removes the times that have passed. It does so at most once a second, because
// there may be thousands of keys.
func (t *RetryTimes) sweep(now time.Time) {
	if now.Sub(t.swept) < time.Second {
		return
	}
	t.swept = now
	for key, at := range t.assigned {
		if !at.After(now) {
			delete(t.assigned, key)
		}
	}
}
