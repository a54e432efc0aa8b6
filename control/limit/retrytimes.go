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
	// crowded is over how long refused callers are spread if there are very many.
	crowded = 30 * time.Second
	// The rate at which places become free is measured over the last rateSpan, or over the
	// last ratePlaces places if those took longer.
	rateSpan   = 10 * time.Second
	ratePlaces = 8
)

// freeing measures how fast places become free at a bound. The zero value begins to
// measure when it is first used.
type freeing struct {
	last   time.Time     // when a place last became free, or when the measurement began
	span   time.Duration // the measured time until then
	places float64       // how many places became free in it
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

// rate returns how much time passes for each place that becomes free, and how long the
// next one will probably take: at least as long as there has been none.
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

// shortage measures for how long a bound has been refusing callers. It ends when as many
// places have become free as were taken at the last refusal, or when every refused
// caller should long have returned. The zero value has ended.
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

// RetryTimes tells callers that a full queue or another bound refuses when to try again.
// It measures how fast places become free and assigns each refused caller the next one,
// so that they do not all return at the same time. The zero value is ready for use. Its
// methods may be called concurrently.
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

// Next returns how long a refused caller should wait before it tries again. taken is how
// many places are taken. The keys that were refused share the places, so one that is
// refused often delays only its own callers.
//
// Some callers return too early or never, so the times assigned to them are not used.
// Therefore no time is much later than when all places that are taken now are free.
//
// The measured rate is far too low after an idle time or a short stall. So the times are
// short at first, and grow towards that rate only while callers keep being refused.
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
