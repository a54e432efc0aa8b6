package control

import (
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"ecs/control/api/limit"
	"ecs/control/state"
	"ecs/internal/task"
)

const (
	// maxQueues is for how many owners this node measures how fast their tasks leave the
	// queue.
	maxQueues = 10_000
	// maxSilence is how old this node's state may be if it decides that the queue is full.
	maxSilence = time.Second
)

// intake refuses tasks early for which there is no room, and tells their callers when
// to try again. Every control node does this by itself: it measures how fast the queue
// moves from the log entries that it applies.
type intake struct {
	queue   [2]limit.RetryTimes // of all tasks that wait for a node, and for a retry
	byOwner *lru.Cache[ownQueue, *limit.RetryTimes]
	backlog backlog
}

// ownQueue are the tasks of one owner that wait for a node, or for a retry.
type ownQueue struct {
	owner   string
	retries bool
}

func (q *intake) init() {
	var err error
	if q.byOwner, err = lru.New[ownQueue, *limit.RetryTimes](maxQueues); err != nil {
		panic(err) // only for a size that is not positive
	}
}

func (q *intake) of(own ownQueue) *limit.RetryTimes {
	if times, ok := q.byOwner.Get(own); ok {
		return times
	}
	times := new(limit.RetryTimes)
	if earlier, ok, _ := q.byOwner.PeekOrAdd(own, times); ok {
		return earlier
	}
	return times
}

// departed records that tasks have left the queue.
func (q *intake) departed(all []state.Departures, now time.Time) {
	for _, d := range all {
		q.queue[index(d.Retries)].Freed(d.Tasks, now)
		q.of(ownQueue{d.Owner, d.Retries}).Freed(d.Tasks, now)
	}
}

func index(retries bool) int {
	if retries {
		return 1
	}
	return 0
}

// RetryAfter returns when a caller whose task was refused with the code should try again.
// The limits for tasks that wait for a node and for a retry are equal, so those that use
// more memory are the reason.
func (s *Server) RetryAfter(owner string, code task.Code) time.Duration {
	sn, now := s.store.Snapshot(), time.Now()
	if code == task.CodeBusy {
		return s.intake.backlog.retryAfter(owner, now)
	}
	if code == task.CodeQuota {
		w := sn.WaitingOf(owner)
		if w.FailedBytes > w.Bytes {
			return s.intake.of(ownQueue{owner, true}).Next(owner, w.Failed, now)
		}
		return s.intake.of(ownQueue{owner, false}).Next(owner, w.Tasks, now)
	}
	c := sn.Counts()
	if c.BackingOffBytes > c.PendingBytes {
		return s.intake.queue[1].Next(owner, c.BackingOff, now)
	}
	return s.intake.queue[0].Next(owner, c.Pending, now)
}

// Refuse returns an error for a new task of the owner if this node knows that there is no
// room for it. That costs much less than a log entry, of which callers that do not give up
// could cause thousands a second. The log decides on all other tasks. key is the
// idempotency key of the request: one that was used before gets its task.
func (s *Server) Refuse(owner, key string, quota int) error {
	if s.intake.backlog.full(time.Now()) {
		return errBacklog
	}
	if s.replica.LastContact() > maxSilence || !s.CaughtUp() {
		return nil
	}
	err := s.store.Full(&task.Task{Owner: owner}, quota)
	if err != nil && key != "" && s.store.Snapshot().ByKey(owner, key) != nil {
		return nil
	}
	return err
}
