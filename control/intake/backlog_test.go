package intake

import (
	"testing"
	"time"
)

// fill enters tasks until one is refused, and returns how many the backlog has.
func (b *backlog) fill(owner string, now time.Time) int {
	for b.tasks < 10*maxBurst && !b.full(owner, now) {
		b.enter(owner, now)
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
		if got := b.fill("ann", now); got != step.want {
			t.Errorf("%s: %d tasks were taken, want %d", step.name, got, step.want)
		}
		for b.tasks > 0 {
			b.leave("ann", now)
		}
	}
}

func TestBacklogWaitsForAnElection(t *testing.T) {
	var b backlog
	now := time.Now()
	for range maxOverloaded {
		b.enter("ann", now)
	}
	if b.full("ann", now.Add(maxBehind)) || !b.full("ann", now.Add(maxBehind+time.Millisecond)) {
		t.Errorf("want refusals after %s without a commit, and not before", maxBehind)
	}
}

func TestOwnersWhoOverloadANodeLeaveRoomForOthers(t *testing.T) {
	var b backlog
	now := time.Now()
	for _, most := range []int{maxBurst, maxOverloaded} {
		for _, owner := range []string{"ann", "bob", "cy", "small"} {
			b.fill(owner, now)
		}
		if b.held["ann"] != most || b.held["small"] < fewTasks || b.tasks >= most+spare {
			t.Errorf("with a limit of %d, the owners hold %v", most, b.held)
		}
		for owner, n := range b.held {
			for range n {
				b.leave(owner, now)
			}
		}
	}
	if len(b.held) != 0 {
		t.Errorf("the empty backlog remembers %v", b.held)
	}
}
