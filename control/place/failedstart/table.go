// Package failedstart decides what happens to a task whose program has not started on its node.
//
// Table has the three causes of a failed start, and the response to each. Memory.Complete applies Table to the report
// of an agent: it decides whether the task gets another attempt, and whether earlier nodes are set aside. A node that
// is set aside for some kind of task gets such a task only for an occasional trial, or if no better node is left. A
// View applies Table to the queue: it says which nodes a task may use now, and how long the task waits for an outage to
// end.
//
// The source of a task is the registry or object store from which its image or input files come. A probe is an attempt
// on a node where the source has failed, and tests whether the source works again.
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
	// Attempts is the number of consecutive failed starts after which the task ends.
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

// SourceFailedLast reports whether a task is still waiting to start, and its last failed attempt was caused by its
// source.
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

// within reports whether less than limit has passed since a time. A time that is far in the future comes from a wrong
// clock. Such a time counts as long ago, so that it delays no task.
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
