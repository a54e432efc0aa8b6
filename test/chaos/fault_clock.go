package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"time"

	"ecs/test/chaos/wallclock"
)

const (
	// A clock jumps by a whole number of hours in this range.
	leastJump, mostJump = 2, 9
	// longestRun limits the time of the faults. A run must be shorter than the smallest jump, so that
	// the checks can tell which recorded times come from a wrong clock.
	longestRun = leastJump*time.Hour - 15*time.Minute
)

// clock returns the wall clock of the node's processes, except for its engine.
func (n *node) clock() wallclock.Clock { return wallclock.Clock(filepath.Join(n.dir, "clock")) }

// clockFaults returns the faults of the wall clock of a node, which whose names. The repair is a jump
// in the other direction.
func clockFaults(whose string) []fault {
	return []fault{
		{kind: "the clock of " + whose + " jumps ahead", low: 3 * second, high: 12 * second, make: jump(time.Hour)},
		{kind: "the clock of " + whose + " jumps back", low: 3 * second, high: 12 * second, make: jump(-time.Hour)},
	}
}

func jump(hour time.Duration) maker {
	return func(ctx context.Context, b *blow, n *node) (func() (string, error), error) {
		b.note.Jump = hour * time.Duration(leastJump+b.rng.IntN(mostJump-leastJump+1))
		if err := n.clock().Set(b.note.Jump); err != nil {
			return nil, err
		}
		return func() (string, error) {
			bit := ""
			shown, err := n.clockOffset(ctx)
			if shown.Round(time.Minute) == b.note.Jump {
				bit = fmt.Sprintf("its Date header was off by %+.0f h", shown.Hours())
			}
			return bit, errors.Join(err, n.clock().Set(0))
		}, nil
	}
}

// clockOffset returns how far the node's clock is ahead, according to the node itself.
func (n *node) clockOffset(ctx context.Context) (offset time.Duration, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodHead, "http://"+n.addr+":"+healthPort+"/readyz", nil)
	if err != nil {
		return 0, err
	}
	err = until(ctx, n.name+" tells its time", func() bool { // it may have just been started
		answer, err := http.DefaultClient.Do(request)
		if err != nil {
			return false
		}
		defer answer.Body.Close()
		date, err := http.ParseTime(answer.Header.Get("Date"))
		offset = time.Until(date)
		return err == nil
	})
	return offset, err
}
