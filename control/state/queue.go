package state

import (
	"hash/maphash"
	"iter"
	"math"

	"ecs/control/state/tree"
	"ecs/internal/task"
)

// queueEntry is a waiting task's entry among the waiting tasks of its owner. owner and need
// are hashes that are only valid in this process. With 64 bits and a random seed, a collision
// is so unlikely that the queues do not handle it.
type queueEntry struct {
	owner uint64
	need  uint64
	late  int32 // the negated priority
	seq   uint64
}

// inLine returns a task's entry without its need, which is enough to find it in lines.
func inLine(t *task.Task) queueEntry {
	return queueEntry{owner: maphash.String(ownerSeed, t.Owner), late: int32(-t.Spec.Priority), seq: t.Seq}
}

// queued returns a task's entry, including its need.
func queued(t *task.Task) queueEntry {
	e := inLine(t)
	e.need = maphash.Comparable(ownerSeed, t.Need())
	return e
}

// less orders by owner, need, priority and Seq.
func (a queueEntry) less(b queueEntry) bool {
	if a.owner == b.owner && a.need != b.need {
		return a.need < b.need
	}
	return a.before(b)
}

// before orders by owner, priority and Seq.
func (a queueEntry) before(b queueEntry) bool {
	if a.owner != b.owner {
		return a.owner < b.owner
	}
	if a.late != b.late {
		return a.late < b.late
	}
	return a.seq < b.seq
}

// rank returns the number of entries before e. The caller knows that it is between low and high.
func rank(in tree.Sorted[queueEntry], e queueEntry, low, high int) int {
	for low < high {
		middle := (low + high) / 2
		if at, ok := in.GetAt(middle); ok && at.before(e) {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low
}

// queues are the waiting tasks in the orders that the placement needs, with stale entries.
type queues struct {
	byNeed tree.Sorted[queueEntry]
	lines  tree.Sorted[queueEntry]
	// lastQueued is the log entry that last made a task wait.
	lastQueued uint64
	recent     *ownerChange // the latest one
}

// LastQueued is the index of the log entry that last made a task wait for a node.
func (sn *Snapshot) LastQueued() uint64 { return sn.queues.lastQueued }

// Owners iterates over the owners of waiting tasks, by name, with their records.
func (sn *Snapshot) Owners() iter.Seq2[string, OwnerRecord] {
	return func(yield func(string, OwnerRecord) bool) {
		sn.waiting.Scan(func(e waitingEntry) bool { return e.record.Tasks == 0 || yield(e.owner, *e.record) })
	}
}

// First returns the waiting task of an owner that comes first: the oldest of those with the
// highest priority. It returns nil if there is none.
func (sn *Snapshot) First(owner string) *task.Task {
	return sn.PendingBySeq(recordOf(sn.waiting, owner).FirstSeq())
}

// NextSeq returns the Seq of the waiting task of the same owner that comes next, or 0.
// t must be waiting in this snapshot.
func (sn *Snapshot) NextSeq(t *task.Task) uint64 { return following(sn.queues.lines, inLine(t)).seq }

// following returns the entry after at in its owner's queue, or the zero value if at is the last.
func following(in tree.Sorted[queueEntry], at queueEntry) queueEntry {
	at.seq++
	if next, _ := in.Ceiling(at); next.owner == at.owner {
		return next
	}
	return queueEntry{}
}

// Heads iterates over the waiting tasks of an owner, but yields only the first task of each
// group with equal needs. After finds the others in a group.
func (sn *Snapshot) Heads(owner string) iter.Seq[*task.Task] {
	return func(yield func(*task.Task) bool) {
		from := recordOf(sn.waiting, owner).head
		for from.need = 0; from.seq != 0; {
			switch next, ok := sn.queues.byNeed.Ceiling(from); {
			case !ok || next.owner != from.owner:
				return
			case next.before(from):
				// Entries before the owner's head are stale. Skip those that have this need.
				from.need = next.need
			case !yield(sn.PendingBySeq(next.seq)) || next.need == math.MaxUint64:
				return
			default:
				from.need = next.need + 1
			}
		}
	}
}

// After returns the next waiting task of the same owner with the same need, or nil.
// t must be waiting in this snapshot.
func (sn *Snapshot) After(t *task.Task) *task.Task {
	at := queued(t)
	at.seq++
	if next, ok := sn.queues.byNeed.Ceiling(at); ok && next.owner == at.owner && next.need == at.need {
		return sn.PendingBySeq(next.seq)
	}
	return nil
}

// PendingBySeq returns the task with that Seq if it waits for a node, or nil.
func (sn *Snapshot) PendingBySeq(seq uint64) *task.Task {
	p, _ := sn.pending.Get(pendingEntry{seq: seq})
	return p.task
}

// Position returns the place of a waiting task among those of its owner; 1 is the first.
func (sn *Snapshot) Position(t *task.Task) int {
	record := recordOf(sn.waiting, t.Owner)
	lines, at, own := sn.queues.lines, inLine(t), record.Tasks
	// Callers mostly ask about a task that they have just submitted, which is near the end.
	behind, counted := 0, true
	lines.Ascend(at, func(e queueEntry) bool {
		if e.owner != at.owner {
			return false
		}
		behind++
		counted = behind < 4*degree
		return counted
	})
	if counted {
		return own - behind + 1
	}
	first := rank(lines, record.head, 0, lines.Len()-own)
	return rank(lines, at, first, first+own) - first + 1
}

// enqueue adds a waiting task to the orders of the placement.
func (c *change) enqueue(t *task.Task) {
	e, w := queued(t), c.changeWaiting(t.Owner)
	if w.FirstSeq() == 0 || e.before(w.head) {
		c.removeStale(w)
		w.head = e
	}
	c.pending.Insert(pendingEntry{seq: t.Seq, task: t})
	c.byNeed.Insert(e)
	c.lines.Insert(e)
	c.lastQueued = c.index
}

// maxStale is how many entries from the front of an owner's queue are removed together.
const maxStale = 24

// dequeue is the inverse of enqueue. Usually the task is first in its owner's queue. Its entries then
// stay in byNeed and lines as stale entries, and are removed maxStale at a time. Owners take turns,
// so removing each at once would copy a leaf of both trees for every placement. Readers skip stale
// entries by starting at the owner's head.
func (c *change) dequeue(t *task.Task) {
	c.pending.Remove(pendingEntry{seq: t.Seq})
	w := c.changeWaiting(t.Owner)
	if t.Seq != w.FirstSeq() {
		c.removeEntry(queued(t))
		return
	}
	next := following(c.lines.Current(), w.head)
	if w.stale++; w.stale == maxStale || next.seq == 0 {
		c.removeStale(w)
	}
	w.head = next
}

// removeStale removes an owner's stale entries. It takes the owner's hash from w.head, so call it
// before w.head is replaced.
func (c *change) removeStale(w *OwnerRecord) {
	if w.stale == 0 {
		return
	}
	stale := make([]queueEntry, 0, maxStale)
	c.lines.Current().Ascend(queueEntry{owner: w.head.owner, late: math.MinInt32}, func(e queueEntry) bool {
		stale = append(stale, e)
		return len(stale) < w.stale
	})
	for _, e := range stale {
		c.removeEntry(e)
	}
	w.stale = 0
}

func (c *change) removeEntry(e queueEntry) {
	c.byNeed.Remove(e)
	c.lines.Remove(e)
}
