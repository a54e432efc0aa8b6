package state

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"time"

	"ecs/internal/task"
	"ecs/internal/task/wire"
)

// Records are the totals of the records that the cluster keeps of one owner's finished tasks. The items
// of batches are counted apart from other tasks.
type Records struct {
	Owner string
	Items bool
	Count int
	Bytes int64 // see Size
}

// RecordBytes returns the total Size that a number of records may have, which is 1 GiB for 100,000. Usual
// records are smaller. If they are larger, the cluster keeps fewer of them.
func RecordBytes(count int) int64 {
	const each = (1 << 30) / 100_000
	return min(int64(count), math.MaxInt64/each) * each
}

func (a Records) less(b Records) bool {
	if a.Owner != b.Owner {
		return a.Owner < b.Owner
	}
	return !a.Items && b.Items
}

// first returns the position before the entries of these records.
func (a Records) first() endedEntry {
	group := ownedBy(a.Owner, 0).owner << 1
	if a.Items {
		group++
	}
	return endedEntry{group: group, timeEntry: timeEntry{at: math.MinInt64}}
}

// endedEntry is a finished task's entry in the index by Records and FinishedAt. group is a hash that is
// only valid in this process.
type endedEntry struct {
	group uint64
	timeEntry
}

func (a endedEntry) less(b endedEntry) bool {
	if a.group != b.group {
		return a.group < b.group
	}
	return a.timeEntry.less(b.timeEntry)
}

// countRecord counts the record of a finished task that is added (sign 1) or removed (sign -1).
func (c *change) countRecord(t *task.Task, sign int) {
	totals, size := Records{Owner: t.Owner, Items: t.Batch != ""}, int64(sign)*Size(t)
	e := totals.first()
	e.timeEntry = timeEntry{at: wire.FromTime(t.FinishedAt), seq: t.Seq}
	if sign > 0 {
		c.ended.Insert(e)
	} else {
		c.ended.Remove(e)
	}
	c.countItemRecord(t, sign)
	c.counts.Finished += sign
	c.counts.FinishedBytes += size
	old, _ := c.recordTotals.Current().Get(totals)
	if totals.Count, totals.Bytes = old.Count+sign, old.Bytes+size; totals.Count > 0 {
		c.recordTotals.Insert(totals)
	} else {
		c.recordTotals.Remove(totals)
	}
}

// Records iterates over the totals of the records, by owner.
func (sn *Snapshot) Records() iter.Seq[Records] { return sn.recordTotals.Scan }

// Oldest iterates over the tasks that one of the totals counts, first finished first.
func (sn *Snapshot) Oldest(of Records) iter.Seq[*task.Task] {
	return func(yield func(*task.Task) bool) {
		first := of.first()
		sn.ended.Ascend(first, func(e endedEntry) bool { return e.group == first.group && yield(sn.bySeq(e.seq)) })
	}
}

// FinishedSince iterates over the tasks that finished at or after a time, including the items of
// batches, first finished first.
func (sn *Snapshot) FinishedSince(since time.Time) iter.Seq[*task.Task] {
	found := slices.Collect(sn.ended.Scan)
	found = slices.DeleteFunc(found, func(e endedEntry) bool { return e.at < since.UnixNano() })
	slices.SortFunc(found, func(a, b endedEntry) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.seq, b.seq)) })
	return func(yield func(*task.Task) bool) {
		for _, e := range found {
			if !yield(sn.bySeq(e.seq)) {
				return
			}
		}
	}
}
