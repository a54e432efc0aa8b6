package session

import (
	"math/rand/v2"
	"slices"
	"time"
)

const (
	// firstRetry is the pause after the first failure. It doubles up to soonCeiling while
	// the lease may still be saved, and up to lateCeiling afterwards.
	firstRetry  = 50 * time.Millisecond
	soonCeiling = 500 * time.Millisecond
	lateCeiling = 2 * time.Second
	// quickRetriesFor is how long after the last contact the shorter limit applies.
	quickRetriesFor = 10 * time.Second
	// maxHops is how many consecutive redirects are followed without a pause.
	maxHops = 3
	// A control node that did not answer is skipped for skipSilentFor if there are
	// others, and for ignoreHintFor even if others name it as the leader.
	skipSilentFor = 5 * time.Second
	ignoreHintFor = time.Second
	// refusedPause is the pause after the leader has refused the registration.
	refusedPause = 5 * time.Second
)

// targets chooses the next control node to try, and when. It belongs to the session's
// goroutine.
type targets struct {
	rand        *rand.Rand
	turn        int                  // the position in the rotation
	hint        string               // the control node named by the last answer
	hops        int                  // consecutive redirects
	fails       int                  // consecutive failures
	wait        time.Duration        // the pause before the next try
	silent      map[string]time.Time // when a node last did not answer
	lastContact time.Time            // when a leader last answered a heartbeat
}

func newTargets(random *rand.Rand) targets {
	return targets{rand: random, turn: random.IntN(1 << 16), silent: map[string]time.Time{}}
}

// next returns the control node to try after pause, or "" if there is none.
func (t *targets) next(addrs []string, now time.Time) (addr string, pause time.Duration) {
	pause, t.wait = t.wait, 0
	if addr, t.hint = t.hint, ""; addr != "" {
		return addr, pause
	}
	addrs = slices.Sorted(slices.Values(addrs))
	for range addrs {
		t.turn++
		addr = addrs[t.turn%len(addrs)]
		if !t.wasSilent(addr, now, skipSilentFor) {
			break
		}
	}
	return addr, pause
}

func (t *targets) wasSilent(addr string, now time.Time, within time.Duration) bool {
	fell, ok := t.silent[addr]
	return ok && now.Sub(fell) < within
}

// contact is called when the leader has answered a heartbeat.
func (t *targets) contact(now time.Time) {
	t.fails, t.hops, t.lastContact = 0, 0, now
	clear(t.silent)
}

// again is called if addr is the leader but requires a new Hello.
func (t *targets) again(addr string, now time.Time) { t.follow(addr, now) }

// redirected is called if addr is not the leader. to is the leader that it names, or
// empty.
func (t *targets) redirected(addr, to string, now time.Time) {
	if to == "" || to == addr || t.wasSilent(to, now, ignoreHintFor) {
		t.failed(now)
		return
	}
	t.follow(to, now)
}

// follow tries addr next, without a pause unless there were too many redirects.
func (t *targets) follow(addr string, now time.Time) {
	t.hint = addr
	if t.hops++; t.hops > maxHops {
		t.failed(now)
	}
}

// fellSilent is called if addr did not answer in time.
func (t *targets) fellSilent(addr string, now time.Time) {
	t.silent[addr] = now
	t.failed(now)
}

// failed is called after any other failure.
func (t *targets) failed(now time.Time) {
	ceiling := lateCeiling
	if now.Sub(t.lastContact) < quickRetriesFor {
		ceiling = soonCeiling
	}
	t.pause(min(firstRetry<<min(t.fails, 10), ceiling))
	t.fails++
}

// refused is called if the leader has refused the registration.
func (t *targets) refused() { t.pause(refusedPause) }

// pause waits between d/2 and d before the next try, so that the nodes of a failed leader
// do not all reconnect at the same time.
func (t *targets) pause(d time.Duration) {
	t.wait = d/2 + time.Duration(t.rand.Int64N(int64(d/2)+1))
}
