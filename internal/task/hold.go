package task

import "time"

// Hold records how a batch has kept one of its items out of the queue, because the batch was paused, its limit of
// parallel items was lowered, or its rate does not let the item start soon. That time counts towards none of the
// item's timeouts. It exists since log version 10.
type Hold struct {
	Since      time.Time     // zero unless the item is held now
	ReleasedAt time.Time     // when the last hold ended
	Lasted     time.Duration // the sum of the holds that have ended
}

// Held reports whether the task is Pending, and its batch keeps it out of the queue.
func (t *Task) Held() bool { return !t.Hold.Since.IsZero() }

// Deferred reports whether the task waits outside the queue, for the end of its backoff or for its batch.
func (t *Task) Deferred() bool { return t.BackingOff || t.Held() }

// InQueue reports whether the task waits only for a node.
func (t *Task) InQueue() bool { return t.State == Pending && !t.Deferred() && t.Paused == nil }

// ReturnedReason is the reason with which the leader cancels an attempt whose turn in its batch is not near. It is
// part of stored records, so it must never change.
const ReturnedReason = "the item gave its node back before it started, to wait for its turn in its batch"

// Returned reports whether the attempt has given its node back before its program started, because its turn in its
// batch was not near. That says nothing about the item or the node.
func (a *Attempt) Returned() bool { return a.PassedOn && a.Reason == ReturnedReason }
