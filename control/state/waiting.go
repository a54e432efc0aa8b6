package state

import (
	"ecs/control/state/tree"
	"ecs/internal/task"
)

// Waiting counts the unfinished tasks of one owner: those that wait for a node, those that
// back off before a retry, and the running ones.
type Waiting struct {
	Tasks int
	Bytes int64

	BackingOff      int
	BackingOffBytes int64
	// Those that back off because their program failed. Lost attempts are not counted:
	// the owner did not cause them.
	Failed      int
	FailedBytes int64
	// HeldItems is how many of BackingOff wait for their batch instead; see task.Hold.
	HeldItems int

	Held
}

// Held is what the running tasks of one owner have together.
type Held struct {
	Running  int
	Reserved task.Capacity
	// MemoryLimits is what the ceiling on memory counts, because small reservations would otherwise be a way round it.
	MemoryLimits int64
}

// HeldBy returns what one task with the resources r has.
func HeldBy(r task.Resources) Held {
	return Held{Running: 1, Reserved: r.Reserved(), MemoryLimits: r.Memory}
}

// Plus returns h with more added a number of times, which may be negative.
func (h Held) Plus(times int64, more Held) Held {
	return Held{Running: h.Running + int(times)*more.Running, Reserved: h.Reserved.Plus(times, more.Reserved),
		MemoryLimits: h.MemoryLimits + times*more.MemoryLimits}
}

// OwnerRecord has the counts of an owner's unfinished tasks, and the front of the owner's queue.
type OwnerRecord struct {
	Waiting
	head  queueEntry // the entry of the first waiting task; zero if none waits
	stale int        // entries before head whose tasks no longer wait; see dequeue
}

// FirstSeq returns the Seq of the task that Snapshot.First returns, or 0 if no task waits.
func (r OwnerRecord) FirstSeq() uint64 { return r.head.seq }

// waitingEntry finds an owner's record.
type waitingEntry struct {
	owner  string
	record *OwnerRecord // never changed
}

func (a waitingEntry) less(b waitingEntry) bool { return a.owner < b.owner }

func recordOf(in tree.Sorted[waitingEntry], owner string) OwnerRecord {
	if e, ok := in.Get(waitingEntry{owner: owner}); ok {
		return *e.record
	}
	return OwnerRecord{}
}

// WaitingOf returns the counts of an owner's unfinished tasks.
func (sn *Snapshot) WaitingOf(owner string) Waiting { return recordOf(sn.waiting, owner).Waiting }

// countWaiting counts a task that begins (sign 1) or stops (sign -1) waiting or backing
// off.
func (c *change) countWaiting(t *task.Task, sign int) {
	if sign < 0 {
		c.depart(t)
	}
	w := c.changeWaiting(t.Owner)
	if t.Held() {
		w.HeldItems += sign
	}
	if t.Deferred() {
		w.BackingOff += sign
		w.BackingOffBytes += int64(sign) * Size(t)
		if n := len(t.Attempts); n > 0 && !t.Attempts[n-1].Outcome.Infrastructure() && !t.Attempts[n-1].Returned() {
			w.Failed += sign
			w.FailedBytes += int64(sign) * Size(t)
		}
	} else {
		w.Tasks += sign
		w.Bytes += int64(sign) * Size(t)
	}
}

// waitingOf returns the counts of an owner.
func (c *change) waitingOf(owner string) Waiting {
	if w := c.recounted[owner]; w != nil {
		return w.Waiting
	}
	return recordOf(c.waiting.Current(), owner).Waiting
}

// changeWaiting returns a copy of an owner's record that the caller may change. commit stores the
// copy at the end of the log entry.
func (c *change) changeWaiting(owner string) *OwnerRecord {
	w := c.recounted[owner]
	if w == nil {
		w = new(recordOf(c.waiting.Current(), owner))
		c.recounted[owner] = w
	}
	return w
}

func (c *change) storeWaiting() {
	for owner, w := range c.recounted { // the order does not matter
		c.noteOwner(owner)
		if w.Waiting == (Waiting{}) {
			c.waiting.Remove(waitingEntry{owner: owner})
		} else {
			c.waiting.Insert(waitingEntry{owner: owner, record: w})
		}
	}
}

// countRunning counts what a running attempt reserves for its owner (sign 1), or no
// longer does (sign -1).
func (c *change) countRunning(t *task.Task, sign int64) {
	w := c.changeWaiting(t.Owner)
	w.Held = w.Plus(sign, HeldBy(t.Spec.Resources))
}
