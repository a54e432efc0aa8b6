package intake

import (
	"testing"
	"time"
)

// fill enters tasks until one is refused, and returns how many the backlog has.
func (b *backlog) fill(now time.Time) int {
	for b.tasks < 10*maxBurst && !b.full(now) {
		b.enter(now)
	}
	return b.tasks
}

func TestBacklogTakesABurstAndThenStaysShort(t *testing.T) {
	var b backlog
	now := time.Now()
	for _, step := range []struct {
		name  string
		after time.Duration
		want  int
	}{{"a burst", 0, maxBurst}, {"under overload", calmAfter / 2, maxOverloaded}, {"still", calmAfter / 2, maxOverloaded}, {"the next burst", calmAfter, maxBurst}} {
		now = now.Add(step.after)
		if got := b.fill(now); got != step.want {
			t.Errorf("%s: %d tasks were taken, want %d", step.name, got, step.want)
		}
		for b.tasks > 0 {
			b.leave(now)
		}
	}
}

func TestBacklogWaitsForAnElection(t *testing.T) {
	var b backlog
	now := time.Now()
	for range maxOverloaded {
		b.enter(now)
	}
	if b.full(now.Add(maxBehind)) || !b.full(now.Add(maxBehind+time.Millisecond)) {
		t.Errorf("want refusals after %s without a commit, and not before", maxBehind)
	}
}
