package state

import (
	"fmt"
	"slices"

	"ecs/internal/access"
	"ecs/internal/task"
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
	return max(minBatchBytes, Size(b.Template)+b.PieceBytes+b.itemFilesMemory()+8*int64(b.Items))
}

// makeRoomForBatch removes finished batches until a new one fits, the oldest first. It takes those of another
// owner only while that one has more than the new batch's owner would have. If that is not enough,
// it removes nothing and returns the refusal.
func (c *change) makeRoomForBatch(b *Batch) error {
	owner, total := b.Template.Owner, b.bytes()
	if total > MaxOwnBatchBytes {
		return ErrBatchTooLarge
	}
	used := map[string]int64{owner: total}
	needed := filesToCopy(c.batches.byID)
	b.markSources(needed)
	var finished []*Batch
	for other := range c.batches.byID.Values(nil) {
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
		c.removeBatch(id)
	}
	return nil
}
