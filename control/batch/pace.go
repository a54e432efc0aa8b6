package batch

import (
	"math"
	"time"

	"golang.org/x/time/rate"

	"ecs/control/state"
	"ecs/internal/task"
)

const (
	// feedAhead is how long before its turn an item may become a task, so that its node has time to prepare it.
	feedAhead = time.Second
	// feedAtOnce is the time whose items may become tasks together, which makes up for the feeder's own delays.
	feedAtOnce = 250 * time.Millisecond
	// shortestPause keeps a high rate from waking the feeder for each item.
	shortestPause = 20 * time.Millisecond
)

// pace makes the items of a batch with a rate become tasks only as fast as they can start. They would otherwise
// occupy nodes and use up their time limits while they wait for their turns.
type pace struct {
	*line
	fed *rate.Limiter // only the feeder uses it
}

func newPace(b *state.Batch) *pace {
	return &pace{line: &line{front: make(chan struct{}, 1)}, fed: newLimiter(b)}
}

func newLimiter(b *state.Batch) *rate.Limiter {
	return rate.NewLimiter(rate.Limit(b.Rate), itemsWithin(b, feedAtOnce))
}

// intervalOf returns the least time between two turns of a batch, or 0 if it has no rate.
func intervalOf(b *state.Batch) time.Duration {
	if b.Rate == 0 {
		return 0
	}
	return time.Duration(float64(time.Second) / b.Rate)
}

// itemsWithin returns how many items of a batch may start within a time. It is at least 1.
func itemsWithin(b *state.Batch, d time.Duration) int { return int(math.Ceil(b.Rate * d.Seconds())) }

// allows returns how many items may enter the queue now. If there are none, it also returns when to ask again.
func (p *pace) allows(b *state.Batch, now time.Time) (n int, pause time.Duration) {
	if p.fed.Limit() != rate.Limit(b.Rate) { // the batch was updated
		p.fed.SetLimitAt(now, rate.Limit(b.Rate))
		p.fed.SetBurstAt(now, itemsWithin(b, feedAtOnce))
	}
	interval := intervalOf(b)
	tokens, early := p.fed.TokensAt(now), p.delay(now, interval)-feedAhead
	if tokens < 1 || early > 0 {
		return 0, max(shortestPause, early, time.Duration(math.Ceil((1-tokens)*float64(interval))))
	}
	return min(int(tokens), itemsWithin(b, feedAhead)-b.Queued), lookEvery
}

// startPaced is like start, but starts no more items than the batch's rate allows. It returns nil if that is none.
func (f *feeder) startPaced(b *state.Batch, items *Items, n int, now time.Time) state.Command {
	if b.Rate == 0 {
		return f.start(b, items, n)
	}
	p := f.turns.Load().of(b)
	allowed, pause := p.allows(b, now)
	if f.pause = min(f.pause, pause); allowed <= 0 {
		return nil
	}
	cmd := f.start(b, items, min(n, allowed))
	p.fed.AllowN(now, startedBy(cmd))
	return cmd
}

// release returns the command that puts those held items back into the queue whose turns are near, or nil. It also
// returns the pause until more may follow.
func (p *pace) release(sn *state.Snapshot, b *state.Batch, now time.Time) (state.Command, time.Duration) {
	var held []task.ID
	underWay := false
	for t := range sn.OpenItems(b) {
		underWay = underWay || t.InQueue() || t.State == task.Assigned
		if t.Held() && len(held) < min(state.Releasable(b), maxStarted) {
			held = append(held, t.ID)
		}
	}
	if !underWay {
		// The limiter may have counted an item that was held before it used its turn. That turn is still free.
		p.fed = newLimiter(b)
	}
	allowed, pause := p.allows(b, now)
	if allowed <= 0 {
		return nil, pause
	}
	held = held[:min(len(held), allowed)]
	p.fed.AllowN(now, len(held))
	return state.ReleaseItems{Batch: b.ID(), Items: held}, pause
}

// startedBy returns how many items a command starts.
func startedBy(cmd state.Command) int {
	start, _ := cmd.(state.StartItems)
	return len(start.Items)
}
