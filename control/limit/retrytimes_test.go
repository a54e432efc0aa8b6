package limit

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// fullForLong makes times behave as if its bound had been refusing callers for a day.
func fullForLong(times *RetryTimes, now time.Time) {
	times.shortage = shortage{began: now.Add(-24 * time.Hour), last: now, left: 1}
}

func TestRetryTimesFollowTheMeasuredRate(t *testing.T) {
	for _, tc := range []struct {
		name        string
		every       time.Duration // a place becomes free
		least, most time.Duration // for the next place
	}{
		{"fast", time.Millisecond, time.Second, time.Second},
		{"one in 3 s", 3 * time.Second, 2900 * time.Millisecond, 3100 * time.Millisecond},
		{"one a minute", time.Minute, 59 * time.Second, 61 * time.Second},
		{"one an hour", time.Hour, latest / 2, latest},
	} {
		var times RetryTimes
		now := time.Now()
		for range 100 {
			times.Freed(1, now)
			now = now.Add(tc.every)
		}
		times.Freed(1, now)
		fullForLong(&times, now)
		if wait := times.Next("key", 1000, now); wait < tc.least || wait > tc.most {
			t.Errorf("%s: got %s, want %s to %s", tc.name, wait, tc.least, tc.most)
		}
	}
}

func TestRetryTimesFollowAChangeOfTheRate(t *testing.T) {
	var times RetryTimes
	now := time.Now()
	free := func(n int, every time.Duration) {
		for range n {
			now = now.Add(every)
			times.Freed(1, now)
		}
		fullForLong(&times, now)
	}
	free(100_000, time.Millisecond)
	free(50, 10*time.Second)
	if wait := times.Next("a", 1000, now); wait < 8*time.Second || wait > 12*time.Second {
		t.Errorf("got %s after a slower time, want about 10s", wait)
	}
	if wait := times.Next("b", 1000, now.Add(2*time.Minute)); wait < 110*time.Second {
		t.Errorf("got %s when no place has become free for 2 minutes, want about that", wait)
	}
	now = now.Add(2 * time.Minute)
	free(100_000, time.Millisecond)
	if wait := times.Next("c", 1000, now); wait != time.Second {
		t.Errorf("got %s after a faster time, want 1s", wait)
	}
}

// The callers of one key that is refused all the time must not delay those of another.
func TestAKeyThatIsRefusedOftenDelaysOnlyItself(t *testing.T) {
	var times RetryTimes
	now := time.Now()
	for range 1000 {
		times.Freed(1, now)
		now = now.Add(100 * time.Millisecond)
	}
	fullForLong(&times, now)
	for range 10_000 {
		times.Next("hasty", 100_000, now)
	}
	if wait := times.Next("patient", 100_000, now); wait != time.Second {
		t.Errorf("got %s for the first refusal of a key, want 1s", wait)
	}
	if wait := times.Next("hasty", 50, now); wait > crowded {
		t.Errorf("got %s with 50 places taken, which are free in 5s", wait)
	}
	for range 3 {
		now = now.Add(latest)
		times.Next("patient", 1, now)
	}
	if len(times.assigned) > 1 {
		t.Errorf("%d keys are remembered, want only the last one", len(times.assigned))
	}
}

// TestObedientCallersReturnWhenThereIsRoom simulates callers that a full queue has
// refused, and that return when they were told to.
func TestObedientCallersReturnWhenThereIsRoom(t *testing.T) {
	const seed = 1
	random := rand.New(rand.NewPCG(seed, 0))
	for range 50 {
		perSecond, callers := 1+random.IntN(500), 100+random.IntN(5000)
		room := 2*perSecond + random.IntN(1000)
		what := fmt.Sprintf("seed %d: %d places a second, a queue of %d, %d callers", seed, perSecond, room, callers)
		var times RetryTimes
		now := time.Now()
		for range 20 {
			now = now.Add(time.Second)
			times.Freed(perSecond, now)
		}
		waiting, requests := room, 0
		due := map[int]int{0: callers} // by second
		last := 0
		for second := 0; len(due) > 0 && second < 100_000; second++ {
			for range due[second] {
				requests++
				if waiting < room {
					waiting++
					last = second
					continue
				}
				at := now.Add(time.Duration(random.Int64N(int64(time.Second))))
				due[second+1+int(times.Next("key", waiting, at)/time.Second)]++
			}
			delete(due, second)
			now = now.Add(time.Second)
			if freed := min(waiting, perSecond); freed > 0 {
				waiting -= freed
				times.Freed(freed, now)
			}
		}
		if len(due) > 0 {
			t.Fatalf("%s: some never got in", what)
		}
		// Callers that all return after a constant 2 s would need callers*ideal/4 requests.
		if ideal := callers/perSecond + 1; last > 2*ideal+5 || requests > callers*(6+ideal/30) {
			t.Errorf("%s: the last one got in after %d s, the fastest possible is %d s; %d requests", what, last, ideal, requests)
		}
	}
}

// A bound that is hardly used frees places rarely, which says nothing about how fast it can free them.
func TestAnIdleTimeDoesNotDelayTheCallersOfABurst(t *testing.T) {
	for _, tc := range []struct {
		held  int // places that stay taken after the earlier burst
		idle  time.Duration
		freed int // places that became free between the idle time and the first refusal
	}{{0, time.Hour, 0}, {0, time.Hour, 1}, {0, time.Hour, 8}, {0, 30 * time.Second, 0}, {1, time.Hour, 0}} {
		var times RetryTimes
		now := time.Now()
		longestWait(&times, 200, 32, now) // an earlier burst
		times.Freed(32-tc.held, now)
		now = now.Add(tc.idle)
		if tc.freed > 0 {
			times.Freed(tc.freed, now)
		}
		if wait := times.Next("key", 32, now); wait != soonest {
			t.Errorf("%+v: got %s for the first caller, want %s", tc, wait, soonest)
		}
		if wait := longestWait(&times, 200, 32, now); wait > crowded {
			t.Errorf("%+v: got up to %s for the other callers, want at most %s", tc, wait, crowded)
		}
	}
}

// A busy machine can stall a node for seconds while all places are taken. They become free together afterwards.
func TestAShortStallDoesNotDelayCallersForMinutes(t *testing.T) {
	var times RetryTimes
	now := time.Now()
	times.Next("key", 32, now)
	if wait := longestWait(&times, 200, 32, now.Add(3*time.Second)); wait > crowded {
		t.Errorf("got up to %s after a stall of 3s, want at most %s", wait, crowded)
	}
}

// longestWait refuses a number of callers at once, and returns the longest time that one is told to wait.
func longestWait(times *RetryTimes, callers, taken int, now time.Time) (longest time.Duration) {
	for range callers {
		longest = max(longest, times.Next("key", taken, now))
	}
	return longest
}

func TestTheWaitGrowsWhileABoundStaysFull(t *testing.T) {
	var times RetryTimes
	now := time.Now()
	var waits []time.Duration
	for range 8 { // later times are near the limit, where they are random
		wait := times.Next("key", 32, now)
		waits = append(waits, wait)
		now = now.Add(wait + time.Second) // Retry-After is rounded up to seconds
	}
	if waits[0] != soonest || waits[len(waits)-1] < latest/2 || !slices.IsSorted(waits) {
		t.Errorf("got %v, want times that grow from %s to minutes", waits, soonest)
	}
}
