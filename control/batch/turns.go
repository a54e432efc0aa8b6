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

const (
	// timerSlack is how late a turn may be given without delaying the following ones. Timers are too coarse for
	// thousands of turns per second otherwise.
	timerSlack = 10 * time.Millisecond
	// An item waits on its node for as long as its preparation has taken, because it would have to repeat that after
	// leaving. These are the bounds of that time.
	shortestPatience, longestPatience = 5 * time.Second, state.LongestWaitOnNode
)

var (
	errNoTurn  = errors.New("this node does not lead, or the item must not start")
	errNotNear = errors.New("the item's turn is not near")
)

// AwaitTurn returns true when the rate of an item's batch lets its program start. Agents ask the leader for this once
// they have the image and the files, so no delay before that can make programs start together. It returns false if the
// turn is not near, so that the item should give its node back. If the batch halts meanwhile, the item is cancelled.
func (s *Service) AwaitTurn(ctx context.Context, item *task.Task) (given bool, err error) {
	turns, b := s.turns.Load(), s.log.Snapshot().Batch(item.Batch)
	if turns == nil || b == nil {
		return false, errNoTurn
	}
	arrived := time.Now()
	patience := min(max(arrived.Sub(item.Live().PlacedAt), shortestPatience), longestPatience)
	// Until an upgrade is finalized, an item can't give its node back, so it keeps its place in the line.
	mayReturn := s.log.Snapshot().LogVersion() >= state.LogVersionReturnedItems
	waiting := ctx
	if mayReturn {
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(ctx, patience)
		defer cancel()
	}
	err = turns.of(b).await(waiting, func(last time.Time) (due time.Time, err error) {
		for err == nil {
			var changed <-chan struct{}
			if b, changed = s.log.Snapshot().WatchBatch(item.Batch); b == nil || b.StopAs == task.Cancelled {
				return due, errNoTurn
			}
			due = later(arrived, last.Add(intervalOf(b)))
			switch {
			case mayReturn && (b.Paused || b.Running > b.Parallel || due.Sub(arrived) >= patience):
				return due, errNotNear
			case b.Paused:
				err = wait.Signal(waiting, changed)
			case time.Now().Before(due):
				err = wait.Either(waiting, time.Until(due), changed, nil)
			default:
				return due, nil
			}
		}
		return due, err
	})
	switch {
	case b != nil && b.Halted:
		stop := state.Stop{Task: item.ID, Outcome: task.Cancelled, Reason: b.StopReason}
		return false, errors.Join(errNoTurn, s.log.Change(ctx, stop, "cancel an item of a halted batch"))
	case errors.Is(err, errNotNear), errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil:
		return false, nil
	}
	return err == nil, err
}

// turns has a pace for each batch with a rate, during one term of the leader. It is safe for concurrent use.
type turns struct {
	log     Log
	began   time.Time
	earlier uint64 // the last log entry before the term

	mu    sync.Mutex
	paces map[task.ID]*pace
}

func newTurns(log Log) *turns {
	return &turns{log: log, began: time.Now(), earlier: log.Snapshot().Index(), paces: make(map[task.ID]*pace)}
}

// of returns the pace of a batch that has a rate, or had one when an attempt was assigned.
func (t *turns) of(b *state.Batch) *pace {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p, known := t.paces[b.ID()]; known {
		return p
	}
	sn := t.log.Snapshot()
	maps.DeleteFunc(t.paces, func(id task.ID, _ *pace) bool { return sn.Batch(id) == nil })
	p := newPace(b)
	if b.Started > 0 && state.AcceptedAt(b.Template) <= t.earlier {
		p.mu.last = t.began // the former leader may have given a turn at its last moment
	}
	t.paces[b.ID()] = p
	return p
}

// line lets callers pass one at a time, with an interval between them. Unused turns are not saved up.
type line struct {
	front chan struct{} // one slot, for the caller whose turn is next
	mu    struct {
		sync.Mutex
		last    time.Time // of the last turn
		waiting int
	}
}

// await waits until the caller is the first in line, and then calls sleep with the time of the last turn. sleep returns
// at the caller's turn, with the time at which that was due. If it fails, the next caller gets the turn.
func (l *line) await(ctx context.Context, sleep func(last time.Time) (due time.Time, err error)) error {
	l.count(1)
	defer l.count(-1)
	if err := wait.Send(ctx, l.front, struct{}{}); err != nil {
		return err
	}
	defer func() { <-l.front }()
	l.mu.Lock()
	last := l.mu.last
	l.mu.Unlock()
	due, err := sleep(last)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.last = later(due, time.Now().Add(-timerSlack))
	return nil
}

func (l *line) count(callers int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.waiting += callers
}

// delay returns how long a further caller would wait.
func (l *line) delay(now time.Time, interval time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(0, l.mu.last.Add(interval).Sub(now)) + time.Duration(l.mu.waiting)*interval
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
