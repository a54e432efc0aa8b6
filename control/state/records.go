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

// RecordKind says whether the record of a task may be deleted before its retention ends; see package room.
type RecordKind uint8

// The kinds of records.
const (
	// Promised records stay, because their callers have chosen a retention, or have detached and not read the results.
	Promised RecordKind = iota
	// Awaited records stay until their callers, who have announced to wait, have got the results.
	Awaited
	// Spare records may go early. Their callers have got the results, or they are of sandboxes that leave none.
	Spare
	// Item records stay as long as their batches.
	Item
)

// KindOf returns the kind of record that a task has, or will have when it finishes.
func KindOf(t *task.Task) RecordKind {
	s := &t.Spec
	switch {
	case t.Batch != "":
		return Item
	case hasOwnRetention(s):
		return Promised
	case s.PauseByDefault && t.PauseError != "": // Only the record says why the files are gone.
		return Promised
	case !t.ReadAt.IsZero() || s.Idle && len(s.Outputs) == 0:
		return Spare
	case s.Awaited:
		return Awaited
	}
	return Promised
}

func hasOwnRetention(s *task.Spec) bool {
	return s.RetentionAsked || s.Retention != task.DefaultRetention // earlier log versions lack the field
}

// SpareOnceRead reports whether NoteRead makes the record of a task a spare one. A detached task does not qualify if it
// has files, because an answer with the task does not contain them. Its webhook counts as a chosen retention when it finishes.
func SpareOnceRead(t *task.Task) bool {
	if kind := KindOf(t); kind != Promised {
		return kind == Awaited
	}
	return !hasOwnRetention(&t.Spec) && len(t.Spec.Outputs) == 0
}

// Records are the totals of one kind of the records that the cluster keeps of one owner's finished tasks.
type Records struct {
	Owner string
	Kind  RecordKind
	Count int
	Bytes int64 // see Size
	// Coming is how many unfinished tasks will add a record. It is counted only for the kind Promised.
	Coming int
}

// UsualRecords is a number of records for which every control node has enough memory.
const UsualRecords = 100_000

// RecordBytes returns the total Size that a number of records may have. That is 1 GiB for UsualRecords, and a little
// more than the size of a small record for each further one. If records are larger, fewer of them fit.
func RecordBytes(count int) int64 {
	const usual, further = (1 << 30) / UsualRecords, 3 << 10
	n := min(int64(count), math.MaxInt64/usual/2)
	return min(n, UsualRecords)*usual + max(0, n-UsualRecords)*further
}

func (a Records) less(b Records) bool {
	if a.Owner != b.Owner {
		return a.Owner < b.Owner
	}
	return a.Kind < b.Kind
}

// first returns the position before the entries of these records.
func (a Records) first() endedEntry {
	group := ownedBy(a.Owner, 0).owner<<2 | uint64(a.Kind)
	return endedEntry{group: group, timeEntry: timeEntry{at: math.MinInt64}}
}

// UnusedSince returns when the result of a finished task was read, or else when the task finished.
func UnusedSince(t *task.Task) time.Time { return later(t.FinishedAt, t.ReadAt) }

// endedEntry is a finished task's entry in the index by Records and UnusedSince. group is a hash that is
// only valid in this process.
type endedEntry struct {
	group uint64
	timeEntry
	finishedAt int64
}

func (a endedEntry) less(b endedEntry) bool {
	if a.group != b.group {
		return a.group < b.group
	}
	return a.timeEntry.less(b.timeEntry)
}

// countRecord counts the record of a finished task that is added (sign 1) or removed (sign -1).
func (c *change) countRecord(t *task.Task, sign int) {
	totals, size := Records{Owner: t.Owner, Kind: KindOf(t)}, int64(sign)*Size(t)
	e := totals.first()
	e.timeEntry = timeEntry{at: wire.FromTime(UnusedSince(t)), seq: t.Seq}
	e.finishedAt = wire.FromTime(t.FinishedAt)
	if sign > 0 {
		c.ended.Insert(e)
	} else {
		c.ended.Remove(e)
	}
	c.countItemRecord(t, sign)
	c.counts.Finished += sign
	c.counts.FinishedBytes += size
	totals.Count, totals.Bytes = sign, size
	c.addToTotals(totals)
}

// isComing reports whether a task counts in Records.Coming. t may be nil.
func isComing(t *task.Task) bool {
	return t != nil && t.State != task.Finished && KindOf(t) == Promised
}

// countComing updates Records.Coming for a task that is added or changed. old is nil for a new task.
func (c *change) countComing(old, t *task.Task) {
	switch was, is := isComing(old), isComing(t); {
	case is && !was:
		c.addToTotals(Records{Owner: t.Owner, Kind: Promised, Coming: 1})
	case was && !is:
		c.addToTotals(Records{Owner: t.Owner, Kind: Promised, Coming: -1})
	}
}

func (c *change) addToTotals(r Records) {
	old, _ := c.recordTotals.Current().Get(r)
	r.Count += old.Count
	r.Bytes += old.Bytes
	r.Coming += old.Coming
	if r.Count+r.Coming > 0 {
		c.recordTotals.Insert(r)
	} else {
		c.recordTotals.Remove(r)
	}
}

// NoteRead records that the callers of finished tasks have got their results. See SpareOnceRead.
type NoteRead struct {
	Tasks []task.ID
}

func (cmd NoteRead) apply(c *change) Outcome {
	if c.logVersion < LogVersionPromises {
		return Outcome{Err: ErrLogVersionPending("noting that results were read")}
	}
	for _, id := range cmd.Tasks {
		if t := c.task(id); t != nil && t.State == task.Finished && SpareOnceRead(t) {
			next := *t
			next.ReadAt = c.now
			c.put(t, &next)
		}
	}
	return Outcome{}
}

// Records iterates over the totals of the records, by owner.
func (sn *Snapshot) Records() iter.Seq[Records] { return sn.recordTotals.Scan }

// RecordsOf returns one of the totals.
func (sn *Snapshot) RecordsOf(owner string, kind RecordKind) Records {
	r, _ := sn.recordTotals.Get(Records{Owner: owner, Kind: kind})
	return r
}

// RecordTotals returns how many totals Records yields. No more owners than that have records.
func (sn *Snapshot) RecordTotals() int { return sn.recordTotals.Len() }

// Oldest iterates over the finished tasks that one of the totals counts, in the order of UnusedSince.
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
	found = slices.DeleteFunc(found, func(e endedEntry) bool { return e.finishedAt < since.UnixNano() })
	slices.SortFunc(found, func(a, b endedEntry) int {
		return cmp.Or(cmp.Compare(a.finishedAt, b.finishedAt), cmp.Compare(a.seq, b.seq))
	})
	return func(yield func(*task.Task) bool) {
		for _, e := range found {
			if !yield(sn.bySeq(e.seq)) {
				return
			}
		}
	}
}
