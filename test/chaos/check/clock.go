package check

import "time"

// blur is how far two readings of one moment may differ. A leader reads its clock a little before
// it records something.
const blur = time.Second

// when returns the moment of a recorded time on CLOCK_BOOTTIME. If the clock of a control node had
// jumped then, the jump is undone. That is unambiguous, because a jump is longer than a run. So
// the limits of all rules stay as they are under such faults.
func (h *History) when(recorded time.Time) time.Duration {
	at := h.Healed + recorded.Sub(h.HealedAt)
	for _, f := range h.Faults {
		if undone := at - f.Jump; f.Jump != 0 && f.Leader && undone >= f.Begin-blur && undone <= f.End+blur {
			return undone
		}
	}
	return at
}

// during reports whether a fault was in effect at some moment between two recorded times.
func (h *History) during(f Fault, from, to time.Time) bool {
	return f.Begin <= h.when(to)+blur && f.End >= h.when(from)-blur
}

// expiredByJump reports whether a task's time in the queue has run out by the recorded times, because
// one of them is from a clock that had jumped. The limit is measured on the leader's wall clock.
func (h *History) expiredByJump(t Record, limit time.Duration) bool {
	since := t.Submitted
	if len(t.Attempts) > 0 {
		since = t.Attempts[len(t.Attempts)-1].Ended
	}
	recorded, passed := t.Finished.Sub(since), h.when(t.Finished)-h.when(since)
	return recorded >= limit && passed < limit
}
