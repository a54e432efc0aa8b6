// Package failedstart decides what happens to a task whose program has not started on its node.
//
// Table has the three causes of a failed start, and the response to each. Memory.Complete applies it to the report of
// an agent: it decides whether the task gets another attempt, and whether earlier nodes are set aside. A View applies
// it to the queue: it says which nodes a task may use now, and how long the task waits for an outage.
//
// Most decisions follow from the task's own attempts, which are replicated. Memory adds the recent failures of similar
// tasks. The package starts no goroutine and does not read the clock.
package failedstart

import (
	"time"

	"ecs/internal/task"
)

// Cause says whose fault a failed start is.
type Cause int

// The causes.
const (
	Mistake   Cause = iota // The task is wrong, for example in the name of its image.
	NodeFault              // Another node can probably start the task.
	Outage                 // The image's registry, the object store or DNS fails for all nodes.
)

// Response says how long the leader keeps trying to start a task.
type Response struct {
	// Attempts is after how many consecutive failed starts the task ends.
	Attempts int
	// TaskWaits and ItemWaits limit how long an ordinary task and an item of a batch wait for another chance. Each is a
	// duration, QueueTimeout or PullTimeout.
	TaskWaits, ItemWaits time.Duration
}

// These values stand for the task's own time limits in a Response.
const (
	QueueTimeout time.Duration = -1
	PullTimeout  time.Duration = -2
)

// Table has the response to each cause. The manual has the same table, and a test compares the two.
var Table = [...]Response{
	Mistake:   {Attempts: 6, TaskWaits: 3 * time.Second, ItemWaits: 30 * time.Second},
	NodeFault: {Attempts: 6, TaskWaits: QueueTimeout, ItemWaits: QueueTimeout},
	Outage:    {Attempts: 150, TaskWaits: PullTimeout, ItemWaits: time.Hour},
}

// CauseOf returns the cause to which a failed attempt points. Other attempts may still show that the node was at fault.
func CauseOf(a task.Attempt) Cause {
	switch {
	case a.SourceFailed:
		return Outage
	case a.Outcome.LikelyMistake():
		return Mistake
	}
	return NodeFault
}

// SourceFailedLast reports whether a task has not started since the source of its image failed its last attempt.
func SourceFailedLast(t *task.Task) bool {
	attempts := t.PassedOn()
	waits := t.State == task.Pending || t.State == task.Assigned
	return waits && len(attempts) > 0 && attempts[len(attempts)-1].SourceFailed
}

// waitLimit returns the limit that Table sets for a task.
func waitLimit(t *task.Task, cause Cause) time.Duration {
	limit := Table[cause].TaskWaits
	if t.Batch != "" {
		limit = Table[cause].ItemWaits
	}
	switch limit {
	case QueueTimeout:
		return t.Spec.Timeouts.Queue
	case PullTimeout:
		return t.Spec.Timeouts.Pull
	}
	return limit
}

// within reports whether less than limit has passed since a time. A time that is far ahead comes from a wrong clock. It
// counts as long ago, so that it holds no task up.
func within(now, since time.Time, limit time.Duration) bool {
	return now.Sub(since).Abs() < limit
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
