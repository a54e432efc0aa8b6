package state

import (
	"fmt"
	"iter"
	"slices"
	"sort"

	"ecs/control/state/tree"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// MovedResults is a bundle in the object store with the records of finished items. The numbers of its
// entries are indexes of Batch.Ends. An entry is empty if its item has no record, or if that has stayed in the state.
type MovedResults struct {
	task.Bundle
	Records   int   // how many entries are not empty
	KeptBytes int64 // the sum of their StoredBytes
	// HasObjects is true if one of the items may have a folder of its own in the store.
	HasObjects bool
	// Stayed is how many records in its range have stayed in the state, and StayedBytes is their Size at that time.
	Stayed      int
	StayedBytes int64
}

// ItemRecords are the totals of the records of a batch's finished items.
type ItemRecords struct {
	Count    int   // how many the state has
	Bytes    int64 // their Size
	OnAgents int   // for how many of them AwaitsCopy is true
	Moved    int   // how many the object store has

	stayed      int // the sums of these fields of MovedResults
	stayedBytes int64
}

// Weight returns as how many records those in the state count. Large ones count as several; see RecordBytes.
func (r ItemRecords) Weight() int { return max(r.Count, int(r.Bytes/RecordBytes(1))) }

// Movable returns the Count and Bytes of the records that may still move to the object store. Those that have stayed
// behind a bundle cannot.
func (r ItemRecords) Movable() ItemRecords {
	if r.Count <= r.stayed {
		return ItemRecords{}
	}
	return ItemRecords{Count: r.Count - r.stayed, Bytes: max(0, r.Bytes-r.stayedBytes)}
}

// AwaitsCopy reports whether a part of a finished task's output is only on an agent.
func AwaitsCopy(t *task.Task) bool {
	for held := range t.AllOutput() {
		if held.Result.AwaitsCopy() {
			return true
		}
	}
	return false
}

// MoveResults deletes the records that the leader has written to a bundle, and notes where they are now.
// It does nothing if one of them was deleted in the meantime, because that result must not come back.
type MoveResults struct {
	Batch   task.ID
	Bundle  task.Bundle
	Records int
	// Staying are items in the range of the bundle that it leaves out. Their records remain in the state.
	Staying []task.ID
}

func (cmd MoveResults) apply(c *change) Outcome {
	b := c.batches.get(cmd.Batch)
	if c.logVersion < LogVersionWholeBatches || b == nil || !b.canMove(cmd.Bundle) {
		return Outcome{Existed: true}
	}
	var records []*task.Task
	moved := MovedResults{Bundle: cmd.Bundle, Records: cmd.Records}
	for _, e := range b.Ends[cmd.Bundle.First:cmd.Bundle.End()] {
		switch t := c.task(b.ItemID(e.Index())); {
		case t == nil:
		case slices.Contains(cmd.Staying, t.ID):
			moved.Stayed, moved.StayedBytes = moved.Stayed+1, moved.StayedBytes+Size(t)
		default:
			records = append(records, t)
		}
	}
	if len(records) != cmd.Records {
		return Outcome{Existed: true}
	}
	for _, t := range records {
		moved.KeptBytes += StoredBytes(t)
		moved.HasObjects = moved.HasObjects || mayHaveObjects(t)
		c.removeRecord(t)
	}
	c.batches.change(cmd.Batch).addMoved(moved)
	return Outcome{}
}

// canMove reports whether a bundle can follow those that the batch has.
func (b *Batch) canMove(to task.Bundle) bool {
	return to.Count > 0 && to.First >= b.MovedEnd() && to.End() <= len(b.Ends)
}

func (b *Batch) addMoved(m MovedResults) {
	b.Moved = append(b.Moved, m)
	b.Records.Moved += m.Records
	b.Records.stayed += m.Stayed
	b.Records.stayedBytes += m.StayedBytes
}

// MovedEnd returns the index in Ends at which the last bundle of results ends.
func (b *Batch) MovedEnd() int {
	if len(b.Moved) == 0 {
		return 0
	}
	return b.Moved[len(b.Moved)-1].End()
}

// MovedAt returns the bundle for an index of Ends, or nil. b may be nil.
func (b *Batch) MovedAt(end int) *MovedResults {
	if b == nil {
		return nil
	}
	i := sort.Search(len(b.Moved), func(i int) bool { return b.Moved[i].End() > end })
	if i == len(b.Moved) || b.Moved[i].First > end {
		return nil
	}
	return &b.Moved[i]
}

// EndOf returns the index in Ends of the item with an index. ok is false if it has not ended.
func (b *Batch) EndOf(index int) (end int, ok bool) {
	// Items end roughly in order, so the search goes outwards from the index. An item starts only when all earlier
	// ones have ended, except for Parallel of them. That limit may have been higher at the time.
	least := max(0, index-maxParallel)
	for before, after := min(index, len(b.Ends))-1, index; before >= least || after < len(b.Ends); before, after = before-1, after+1 {
		if after < len(b.Ends) && b.Ends[after].Index() == index {
			return after, true
		}
		if before >= least && b.Ends[before].Index() == index {
			return before, true
		}
	}
	return 0, false
}

// MovedItem returns the batch of a task that lies in the range of a bundle, and the task's index in its Ends. For all
// other IDs the batch is nil. The record may have stayed in the state, so callers look there first.
func (sn *Snapshot) MovedItem(id task.ID) (b *Batch, end int) {
	if b = sn.Batch(id[:min(len(id), BatchIDLength)]); !b.hasStarted(id) || len(b.Moved) == 0 {
		return nil, 0
	}
	index, _ := b.IndexOf(id)
	if end, ok := b.EndOf(index); ok && b.MovedAt(end) != nil {
		return b, end
	}
	return nil, 0
}

// ResultsGone returns how many items have ended as tasks whose records were deleted.
func (b *Batch) ResultsGone() int {
	ended := len(b.Ends)
	if b.StopAs != "" {
		ended -= b.Items - b.Started
	}
	return ended - b.Records.Count - b.Records.Moved
}

// ItemSpec returns the spec of a finished item.
func (b *Batch) ItemSpec(item StartedItem) task.Spec { return b.taskOf(0, item).Spec.Wiped() }

// FinishedItems iterates over the records that the state has of a batch's finished items, by index.
func (sn *Snapshot) FinishedItems(batch task.ID) iter.Seq[*task.Task] {
	return finishedItems(sn.packed, batch)
}

func finishedItems(in tree.Sorted[packedTask], batch task.ID) iter.Seq[*task.Task] {
	return func(yield func(*task.Task) bool) {
		var first packedTask
		prefix := string(ItemsOf(batch))
		n := copy(first.id[:], prefix)
		in.Ascend(first, func(p packedTask) bool { return string(p.id[:n]) == prefix && yield(p.unpack()) })
	}
}

// ItemsOf returns the beginning of the IDs of a batch's items.
func ItemsOf(batch task.ID) task.ID { return batch + "-" }

// countItemRecord counts the record of a finished task in its batch, if that exists.
func (c *change) countItemRecord(t *task.Task, sign int) {
	if !c.livesWithBatch(t) {
		return
	}
	r := &c.batches.change(t.Batch).Records
	r.Count, r.Bytes = r.Count+sign, r.Bytes+int64(sign)*Size(t)
	if AwaitsCopy(t) {
		r.OnAgents += sign
	}
}

// livesWithBatch reports whether a task is a finished item whose batch exists. Its own retention does not apply then.
func (c *change) livesWithBatch(t *task.Task) bool {
	return t.Batch != "" && t.State == task.Finished && c.batches.get(t.Batch) != nil
}

// releaseResults gives up the moved results of a batch that was removed. The records that the state still
// has stay until their own retention ends.
func (c *change) releaseResults(b *Batch) {
	if slices.ContainsFunc(b.Moved, func(m MovedResults) bool { return m.HasObjects }) {
		c.giveUp(folderOf(ItemsOf(b.ID()), b.Template))
	}
	for t := range finishedItems(c.packed.Current(), b.ID()) {
		c.addDeadline(t)
	}
}

func fromMovedResults(m MovedResults) *ecsv1.MovedResults {
	return &ecsv1.MovedResults{Bundle: fromBundle(m.Bundle), Records: uint32(m.Records), KeptBytes: m.KeptBytes, HasObjects: m.HasObjects,
		Stayed: uint32(m.Stayed), StayedBytes: m.StayedBytes}
}

// readMoved adds a record of a snapshot to a batch that has all its ends.
func (b *Batch) readMoved(m *ecsv1.MovedResults) error {
	bundle := toBundle(m.GetBundle())
	if !b.canMove(bundle) {
		return fmt.Errorf("batch %s has an impossible bundle of results", b.ID())
	}
	b.addMoved(MovedResults{Bundle: bundle, Records: int(m.GetRecords()), KeptBytes: m.GetKeptBytes(), HasObjects: m.GetHasObjects(),
		Stayed: int(m.GetStayed()), StayedBytes: m.GetStayedBytes()})
	return nil
}
