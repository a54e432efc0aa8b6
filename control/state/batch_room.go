package state

import (
	"cmp"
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

// Bytes estimates the memory that the batch uses once it has finished.
func (b *Batch) Bytes() int64 {
	return max(minBatchBytes, b.inputBytes()+8*int64(b.Items))
}

// inputBytes estimates the memory for what the caller has sent.
func (b *Batch) inputBytes() int64 {
	n := Size(b.Template) + b.PieceBytes + b.itemFilesMemory()
	for _, column := range b.Columns {
		n += 16 + int64(len(column))
	}
	return n
}

// worth orders finished batches by how much their owner would miss them. Without it, a schedule that runs every
// minute would displace the results of one that runs every night.
func worth(b *Batch) int {
	switch {
	case b.Superseded || b.Timing != nil:
		return 0
	case b.InputOf != "" && b.Items <= 1: // the schedule keeps the outcome, and the record of the task stays
		return 1
	}
	return 2
}

// findRoomForBatch returns the finished batches that must go for a new one, by worth and then the oldest first. It takes those
// of another owner only while that one has more than the new batch's owner would have. If that is not enough,
// it returns the refusal.
func (c *change) findRoomForBatch(b *Batch) (victims []task.ID, _ error) {
	owner, total := b.Template.Owner, b.Bytes()
	if total > MaxOwnBatchBytes {
		return nil, ErrBatchTooLarge
	}
	used := map[string]int64{owner: total}
	needed := filesToCopy(c.batches.byID)
	b.markSources(needed)
	c.markRetried(b, needed)
	for other := range c.batches.byID.Values(nil) {
		if !other.Finished() {
			c.markRetried(other, needed)
		}
	}
	var finished []*Batch
	for other := range c.batches.byID.Values(nil) {
		used[other.Template.Owner] += other.Bytes()
		total += other.Bytes()
		if other.Finished() && !needed[other.ID()] {
			finished = append(finished, other)
		}
	}
	slices.SortStableFunc(finished, func(a, b *Batch) int { return cmp.Or(worth(a)-worth(b), a.FinishedAt.Compare(b.FinishedAt)) })
	free := func(may func(of string) bool) {
		finished = slices.DeleteFunc(finished, func(old *Batch) bool {
			of := old.Template.Owner
			if !may(of) {
				return false
			}
			used[of], total, victims = used[of]-old.Bytes(), total-old.Bytes(), append(victims, old.ID())
			return true
		})
	}
	free(func(of string) bool { return of == owner && used[owner] > MaxOwnBatchBytes })
	free(func(of string) bool { return total > maxBatchBytes && used[of] > used[owner] })
	free(func(of string) bool { return total > maxBatchBytes && of == owner })
	switch {
	case used[owner] > MaxOwnBatchBytes && c.logVersion >= LogVersionWholeBatches && needed[b.RetryOf]:
		return nil, &task.Error{Code: task.CodeNoRoom, Message: fmt.Sprintf("this retry, the batches that it repeats and the unfinished batches of %s would take more than %d MiB, which is its limit: "+
			"wait for those to finish, or read the results, delete the batch and submit its failed items as a new one", access.OwnerText(owner), MaxOwnBatchBytes>>20)}
	case used[owner] > MaxOwnBatchBytes:
		return nil, &task.Error{Code: task.CodeNoRoom, Message: fmt.Sprintf("the unfinished batches of %s would take more than %d MiB, which is its limit: wait for one to finish, or cancel one",
			access.OwnerText(owner), MaxOwnBatchBytes>>20)}
	case total > maxBatchBytes:
		return nil, &task.Error{Code: task.CodeNoRoom, Message: fmt.Sprintf("the batches of all keys would take more than %d MiB, which is the limit: wait for one to finish", maxBatchBytes>>20)}
	}
	return victims, nil
}

// markRetried adds the batches that b repeats, directly or through other retries, to a set. They have the results
// that b completes. If none of their items has succeeded, b replaces them wholly, and they are not added.
func (c *change) markRetried(b *Batch, needed map[task.ID]bool) {
	if c.logVersion < LogVersionWholeBatches {
		return
	}
	var between []task.ID
	// Each batch is older than its retries. The comparison also ends the loop if an ID was used again.
	for of := c.batches.get(b.RetryOf); of != nil && of.Template.Seq < b.Template.Seq; b, of = of, c.batches.get(of.RetryOf) {
		if between = append(between, of.ID()); of.Succeeded > 0 {
			for _, id := range between {
				needed[id] = true
			}
			between = nil
		}
	}
}
