package state

import (
	"hash/maphash"
	"iter"
	"math"

	"github.com/google/btree"
	counted "github.com/tidwall/btree"

	"ecs/internal/task"
)

// queueEntry is a waiting task's entry among the waiting tasks of its owner. owner and need
// are hashes that are only valid in this process.
type queueEntry struct {
	owner uint64
	need  uint64 // 0 in the order of all its tasks
	late  int32  // the negated priority
	seq   uint64
}

// inLine is the entry among all waiting tasks of the owner.
func inLine(t *task.Task) queueEntry {
	return queueEntry{owner: maphash.String(ownerSeed, t.Owner), late: int32(-t.Spec.Priority), seq: t.Seq}
}

// queued is the entry among those that fit on the same nodes.
func queued(t *task.Task) queueEntry {
	e := inLine(t)
	e.need = maphash.Comparable(ownerSeed, t.Spec.Need())
	return e
}

// firstOf is before all entries of an owner.
func firstOf(owner string) queueEntry {
	return queueEntry{owner: maphash.String(ownerSeed, owner), late: math.MinInt32}
}

func (a queueEntry) less(b queueEntry) bool {
	if a.owner != b.owner {
		return a.owner < b.owner
	}
	if a.need != b.need {
		return a.need < b.need
	}
	if a.late != b.late {
		return a.late < b.late
	}
	return a.seq < b.seq
}

// lines are the waiting tasks by owner, priority and Seq. Unlike an index, this tree finds out in
// logarithmic time how many entries are before one.
type lines struct {
	work, published *counted.BTreeG[queueEntry]
	dirty           bool
}

// queueDegree is small, because with many owners each placement copies a leaf of its own.
const queueDegree = 6

func newLines() lines {
	work := counted.NewBTreeGOptions(queueEntry.less, counted.Options{NoLocks: true, Degree: queueDegree})
	return lines{work: work, published: work.Copy()}
}

func (l *lines) insert(e queueEntry) { l.work.Set(e); l.dirty = true }
func (l *lines) remove(e queueEntry) { l.work.Delete(e); l.dirty = true }

// publish returns a copy that never changes; see index.publish.
func (l *lines) publish() *counted.BTreeG[queueEntry] {
	if l.dirty {
		l.published, l.dirty = l.work.Copy(), false
	}
	return l.published
}

// rank returns the number of entries before e, which is known to be from low to high.
func rank(in *counted.BTreeG[queueEntry], e queueEntry, low, high int) int {
	for low < high {
		middle := (low + high) / 2
		if at, ok := in.GetAt(middle); ok && at.less(e) {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low
}

// queues are the waiting tasks in the orders that the placement needs.
type queues struct {
	byNeed *btree.BTreeG[queueEntry]
	lines  *counted.BTreeG[queueEntry]
	// lastQueued is the log entry that last made a task wait.
	lastQueued uint64
	recent     *ownerChange // the latest one
}

// LastQueued is the index of the log entry that last made a task wait for a node.
func (sn *Snapshot) LastQueued() uint64 { return sn.queues.lastQueued }

// Owners iterates over the owners of waiting tasks, by name, with their counts.
func (sn *Snapshot) Owners() iter.Seq2[string, Waiting] {
	return func(yield func(string, Waiting) bool) {
		it := sn.waiting.Root().Iterator()
		for owner, w, ok := it.Next(); ok; owner, w, ok = it.Next() {
			if w.Tasks > 0 && !yield(string(owner), w) {
				return
			}
		}
	}
}

// First returns the waiting task of an owner that comes first: the oldest of those with the
// highest priority. It returns nil if there is none.
func (sn *Snapshot) First(owner string) *task.Task { return sn.PendingBySeq(sn.FirstSeq(owner)) }

// NextSeq returns the Seq of the waiting task of the same owner that comes next, or 0.
func (sn *Snapshot) NextSeq(t *task.Task) uint64 {
	at := inLine(t)
	at.seq++
	return sn.seqFrom(at)
}

// FirstSeq returns the Seq of the task that First returns, or 0, without reading the task.
func (sn *Snapshot) FirstSeq(owner string) uint64 { return sn.seqFrom(firstOf(owner)) }

func (sn *Snapshot) seqFrom(from queueEntry) (seq uint64) {
	sn.queues.lines.Ascend(from, func(e queueEntry) bool {
		if e.owner == from.owner {
			seq = e.seq
		}
		return false
	})
	return seq
}

// Heads iterates over the waiting tasks of an owner, but only over the first one of those
// with equal needs. After finds the others.
func (sn *Snapshot) Heads(owner string) iter.Seq[*task.Task] {
	return func(yield func(*task.Task) bool) {
		from := firstOf(owner)
		for {
			next, ok := sn.queueFrom(from)
			if !ok || next.owner != from.owner || !yield(sn.PendingBySeq(next.seq)) || next.need == ^uint64(0) {
				return
			}
			from.need = next.need + 1
		}
	}
}

// After returns the next waiting task of the same owner with the same need, or nil.
func (sn *Snapshot) After(t *task.Task) *task.Task {
	at := queued(t)
	at.seq++
	if next, ok := sn.queueFrom(at); ok && next.owner == at.owner && next.need == at.need {
		return sn.PendingBySeq(next.seq)
	}
	return nil
}

// queueFrom returns the first entry that is not before the given one.
func (sn *Snapshot) queueFrom(from queueEntry) (next queueEntry, ok bool) {
	sn.queues.byNeed.AscendGreaterOrEqual(from, func(e queueEntry) bool {
		next, ok = e, true
		return false
	})
	return next, ok
}

// PendingBySeq returns the task with that Seq if it waits for a node, or nil.
func (sn *Snapshot) PendingBySeq(seq uint64) *task.Task {
	t, _ := sn.pending.Get(seqKey(seq))
	return t
}

// Position returns the place of a waiting task among those of its owner; 1 is the first.
func (sn *Snapshot) Position(t *task.Task) int {
	lines, at, own := sn.queues.lines, inLine(t), sn.WaitingOf(t.Owner).Tasks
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
	first := rank(lines, firstOf(t.Owner), 0, lines.Len()-own)
	return rank(lines, at, first, first+own) - first + 1
}

// countRunning counts what a running attempt reserves for its owner (sign 1), or no
// longer does (sign -1).
func (c *change) countRunning(t *task.Task, sign int64) {
	w := c.changeWaiting(t.Owner)
	w.Running += int(sign)
	w.Reserved.MilliCPU += sign * t.Spec.Resources.MilliCPU
	w.Reserved.Memory += sign * t.Spec.Resources.Memory
	w.Reserved.Pids += sign * t.Spec.Resources.Pids
}

// enqueue adds a waiting task to the orders of the placement.
func (c *change) enqueue(t *task.Task) {
	c.byNeed.insert(queued(t))
	c.lines.insert(inLine(t))
	c.lastQueued = c.index
}

func (c *change) dequeue(t *task.Task) {
	c.byNeed.remove(queued(t))
	c.lines.remove(inLine(t))
}
