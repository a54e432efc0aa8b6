package state

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"slices"

	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/task/wire"
)

// Limits on the memory for batches, in bytes. Apply depends on them.
const (
	// MaxOwnBatchBytes is for the batches of one owner, and maxBatchBytes for all.
	MaxOwnBatchBytes = 128 << 20
	maxBatchBytes    = 512 << 20
	// minBatchBytes is the least that a batch counts as, which also limits the number of batches.
	minBatchBytes = 128 << 10
)

// ErrBatchTooLarge refuses a batch that exceeds MaxOwnBatchBytes by itself.
var ErrBatchTooLarge = &task.Error{Code: task.CodeTooLarge,
	Message: fmt.Sprintf("a batch may take at most %d MiB when it is compressed: split it", MaxOwnBatchBytes>>20)}

// bytes estimates the memory that the batch uses once it has finished.
func (b *Batch) bytes() int64 {
	return max(minBatchBytes, Size(b.Template)+b.PieceBytes+8*int64(b.Items))
}

// makeRoom removes finished batches until a new one fits, the oldest first. It takes those of another
// owner only while that one has more than the new batch's owner would have. If that is not enough,
// it removes nothing and returns the refusal.
func (x *batchChange) makeRoom(b *Batch) error {
	owner, total := b.Template.Owner, b.bytes()
	if total > MaxOwnBatchBytes {
		return ErrBatchTooLarge
	}
	used := map[string]int64{owner: total}
	needed := filesToCopy(x.byID)
	if b.AwaitsFiles() {
		needed[b.RetryOf] = true
	}
	var finished []*Batch
	for other := range x.byID.Values(nil) {
		used[other.Template.Owner] += other.bytes()
		total += other.bytes()
		if other.Finished() && !needed[other.ID()] {
			finished = append(finished, other)
		}
	}
	slices.SortStableFunc(finished, func(a, b *Batch) int { return a.FinishedAt.Compare(b.FinishedAt) })
	var victims []task.ID
	free := func(may func(of string) bool) {
		finished = slices.DeleteFunc(finished, func(old *Batch) bool {
			of := old.Template.Owner
			if !may(of) {
				return false
			}
			used[of], total, victims = used[of]-old.bytes(), total-old.bytes(), append(victims, old.ID())
			return true
		})
	}
	free(func(of string) bool { return of == owner && used[owner] > MaxOwnBatchBytes })
	free(func(of string) bool { return total > maxBatchBytes && used[of] > used[owner] })
	free(func(of string) bool { return total > maxBatchBytes && of == owner })
	switch {
	case used[owner] > MaxOwnBatchBytes:
		return &task.Error{Code: task.CodeNoRoom, Message: fmt.Sprintf("the unfinished batches of %s would take more than %d MiB, which is its limit: wait for one to finish, or cancel one",
			access.OwnerText(owner), MaxOwnBatchBytes>>20)}
	case total > maxBatchBytes:
		return &task.Error{Code: task.CodeNoRoom, Message: fmt.Sprintf("the batches of all keys would take more than %d MiB, which is the limit: wait for one to finish", maxBatchBytes>>20)}
	}
	for _, id := range victims {
		x.remove(id)
	}
	return nil
}

// ItemRecords are the totals of the records that the cluster keeps of one owner's finished items.
type ItemRecords struct {
	Owner string
	Count int
	Bytes int64 // see Size
}

func (a ItemRecords) less(b ItemRecords) bool { return a.Owner < b.Owner }

// itemEntry is a finished item's entry in the index by owner and time.
type itemEntry struct {
	ownerEntry
	at   int64
	id   fixedID
	size int32
}

func (a itemEntry) less(b itemEntry) bool {
	return cmp.Or(cmp.Compare(a.owner, b.owner), cmp.Compare(a.at, b.at), cmp.Compare(a.seq, b.seq)) < 0
}

// countItemRecord counts the record of a finished item that is added (sign 1) or removed (sign -1).
func (c *change) countItemRecord(t *task.Task, sign int) {
	e := itemEntry{ownerEntry: ownedBy(t.Owner, t.Seq), at: wire.FromTime(t.FinishedAt), id: toFixedID(t.ID), size: int32(Size(t))}
	if sign > 0 {
		c.endedItems.Insert(e)
	} else {
		c.endedItems.Remove(e)
	}
	old, _ := c.itemRecords.Current().Get(ItemRecords{Owner: t.Owner})
	now := ItemRecords{Owner: t.Owner, Count: old.Count + sign, Bytes: old.Bytes + int64(sign)*int64(e.size)}
	if now.Count > 0 {
		c.itemRecords.Insert(now)
	} else {
		c.itemRecords.Remove(now)
	}
}

// ItemRecords iterates over the owners who have records of finished items, by name.
func (sn *Snapshot) ItemRecords() iter.Seq[ItemRecords] { return sn.itemRecords.Scan }

// EndedItems iterates over the IDs and sizes of an owner's finished items, first finished first.
func (sn *Snapshot) EndedItems(owner string) iter.Seq2[task.ID, int64] {
	return func(yield func(task.ID, int64) bool) {
		first := itemEntry{ownerEntry: ownedBy(owner, 0), at: math.MinInt64}
		sn.endedItems.Ascend(first, func(e itemEntry) bool {
			return e.owner == first.owner && yield(task.ID(e.id[:]), int64(e.size))
		})
	}
}
