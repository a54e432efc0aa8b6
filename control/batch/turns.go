package batch

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// timerSlack is how late a turn may be given without delaying the following ones. Timers are too coarse for
// thousands of turns per second otherwise.
const timerSlack = 10 * time.Millisecond

var errNoTurn = errors.New("this node does not lead, or the item must not start")

// AwaitTurn returns nil when the rate of an item's batch lets its program start. Agents ask the leader for this once
// they have the image and the files, so no delay before that can make programs start together. If the batch
// halts in the meantime, the item is cancelled.
func (s *Service) AwaitTurn(ctx context.Context, item *task.Task) error {
	turns, b := s.turns.Load(), s.log.Snapshot().Batch(item.Batch)
	if turns == nil || b == nil || b.Rate == 0 {
		return errNoTurn
	}
	err := turns.of(b).await(ctx, func(due time.Time) error {
		for {
			var changed <-chan struct{}
			if b, changed = s.log.Snapshot().WatchBatch(item.Batch); b == nil || b.StopAs == task.Cancelled {
				return errNoTurn
			}
			if !time.Now().Before(due) {
				return nil
			}
			if err := wait.Either(ctx, time.Until(due), changed, nil); err != nil {
				return err
			}
		}
	})
	if b != nil && b.Halted {
		stop := state.Stop{Task: item.ID, Outcome: task.Cancelled, Reason: b.StopReason}
		return errors.Join(err, s.log.Change(ctx, stop, "cancel an item of a halted batch"))
	}
	return err
}

// turns has a pace for each batch with a rate, during one term of the leader. It is safe for concurrent use.
type turns struct {
	log     Log
	began   time.Time
	earlier uint64 // the last log entry before the term

	mu    sync.Mutex
	paces map[task.ID]pace
}

func newTurns(log Log) *turns {
	return &turns{log: log, began: time.Now(), earlier: log.Snapshot().Index(), paces: make(map[task.ID]pace)}
}

// of returns the pace of a batch that has a rate.
func (t *turns) of(b *state.Batch) pace {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p, known := t.paces[b.ID()]; known {
		return p
	}
	sn := t.log.Snapshot()
	maps.DeleteFunc(t.paces, func(id task.ID, _ pace) bool { return sn.Batch(id) == nil })
	p := newPace(b)
	if b.Started > 0 && state.AcceptedAt(b.Template) <= t.earlier {
		p.mu.next = t.began.Add(p.interval) // the former leader may have given a turn at its last moment
	}
	t.paces[b.ID()] = p
	return p
}

// line lets callers pass one at a time, with an interval between them. Unused turns are not saved up.
type line struct {
	interval time.Duration
	front    chan struct{} // one slot, for the caller whose turn is next
	mu       struct {
		sync.Mutex
		next    time.Time // of the next turn
		waiting int
	}
}

// await waits until the caller is the first in line, and then calls sleepUntil with the time of its turn. If that
// fails, the next caller gets the turn.
func (l *line) await(ctx context.Context, sleepUntil func(time.Time) error) error {
	arrived := time.Now()
	l.count(1)
	defer l.count(-1)
	if err := wait.Send(ctx, l.front, struct{}{}); err != nil {
		return err
	}
	defer func() { <-l.front }()
	l.mu.Lock()
	due := later(l.mu.next, arrived)
	l.mu.Unlock()
	if err := sleepUntil(due); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.next = later(due, time.Now().Add(-timerSlack)).Add(l.interval)
	return nil
}

func (l *line) count(callers int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.waiting += callers
}

// delay returns how long a further caller would wait.
func (l *line) delay(now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(0, l.mu.next.Sub(now)) + time.Duration(l.mu.waiting)*l.interval
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
