package state

import (
	"fmt"
	"slices"

	"ecs/internal/access"
	"ecs/internal/task"
)

// Limits on the memory for unfinished batches, in bytes. Apply depends on them. Before LogVersionPromises, finished
// batches count too.
const (
	// MaxOwnBatchBytes is for the batches of one owner, and MaxBatchBytes for all.
	MaxOwnBatchBytes = 128 << 20
	MaxBatchBytes    = 512 << 20
	// MinBatchBytes is the least that a batch counts as, which also limits the number of batches.
	MinBatchBytes = 128 << 10
)

// ErrBatchTooLarge refuses a batch that exceeds MaxOwnBatchBytes by itself.
var ErrBatchTooLarge = &task.Error{Code: task.CodeTooLarge,
	Message: fmt.Sprintf("a batch may take at most %d MiB when it is compressed: split it", MaxOwnBatchBytes>>20)}

// leastBatchMemory is more than a small batch needs, so that the limit on Memory also bounds the number of batches.
const leastBatchMemory = 16 << 10

// MemoryOf estimates the memory that a batch uses once it has finished.
func MemoryOf(b *Batch) int64 { return max(leastBatchMemory, b.inputBytes()+8*int64(b.Items)) }

// Bytes returns how much the batch counts towards MaxOwnBatchBytes and MaxBatchBytes.
func (b *Batch) Bytes() int64 { return max(MinBatchBytes, MemoryOf(b)) }

// WithinShare reports whether an owner may hold a total of wanted under a limit that all owners share. held has what each
// owner holds now. The answer is yes if everything would fit after cutting all larger owners down to the same amount. So
// it is yes whenever there is room, and for every owner who stays within an equal share. Apply depends on the result.
func WithinShare(limit int64, held map[string]int64, owner string, wanted int64) bool {
	sum := wanted
	for other, n := range held { // the order does not matter to a sum
		if other != owner {
			sum += min(n, wanted)
		}
	}
	return sum <= limit
}

// refuseUnfinished refuses a new batch if too many are unfinished. Package room limits the finished ones.
func (c *change) refuseUnfinished(b *Batch) error {
	held := make(map[string]int64)
	for other := range c.openBatches() {
		held[other.Template.Owner] += other.Bytes()
	}
	owner := b.Template.Owner
	wanted := held[owner] + b.Bytes()
	if wanted <= MaxOwnBatchBytes && WithinShare(MaxBatchBytes, held, owner, wanted) {
		return nil
	}
	return &task.Error{Code: task.CodeNoRoom, Message: fmt.Sprintf(
		"the unfinished batches of %s would take %d MiB, which is more than its share: wait for one to finish, or cancel one",
		access.OwnerText(owner), wanted>>20)}
}

// inputBytes estimates the memory for what the caller has sent.
func (b *Batch) inputBytes() int64 {
	n := Size(b.Template) + b.PieceBytes + b.itemFilesMemory() + b.Pattern.Bytes()
	for _, column := range b.Columns {
		n += 16 + int64(len(column))
	}
	return n
}

// sortForRemoval puts first the finished batches that their owner would miss least. These are the superseded runs of the names that have
// most of them, so that a schedule for every minute does not displace the results of one for every night. Otherwise the oldest come first.
func sortForRemoval(finished []*Batch) {
	slices.SortStableFunc(finished, func(a, b *Batch) int { return a.FinishedAt.Compare(b.FinishedAt) })
	spare, newer := make(map[*Batch]int), make(map[[2]string]int)
	for _, b := range slices.Backward(finished) {
		if name := [2]string{b.Template.Owner, b.Name}; b.Superseded {
			newer[name]++
			spare[b] = newer[name]
		}
		if b.InputOf != "" && b.Items <= 1 { // its schedule keeps the outcome, and the record of its task stays
			spare[b] += keptRuns
		}
	}
	slices.SortStableFunc(finished, func(a, b *Batch) int { return spare[b] - spare[a] })
}

// newestRunsLast moves the newest runs of schedules to the end of a list that is sorted for removal. It moves at most
// half of an owner's memory, because thousands of schedules would otherwise displace every other batch at once.
func (c *change) newestRunsLast(finished []*Batch) []*Batch {
	var others, runs []*Batch
	moved := make(map[string]int64)
	for _, b := range slices.Backward(finished) {
		owner := b.Template.Owner
		fits := moved[owner]+b.Bytes() <= MaxOwnBatchBytes/2
		if fits && c.schedules.current().isNewestRun(c.batches.byID, b) {
			moved[owner] += b.Bytes()
			runs = append(runs, b)
		} else {
			others = append(others, b)
		}
	}
	all := slices.Concat(runs, others)
	slices.Reverse(all)
	return all
}

// findRoomForBatch returns the finished batches that must go for a new one, in the order of sortForRemoval. It takes those
// of another owner only while that one has more than the new batch's owner would have. If that is not enough,
// it returns the refusal. Since LogVersionPromises, no batch goes for another.
func (c *change) findRoomForBatch(b *Batch) (victims []task.ID, _ error) {
	owner, total := b.Template.Owner, b.Bytes()
	if total > MaxOwnBatchBytes {
		return nil, ErrBatchTooLarge
	}
	if c.logVersion >= LogVersionPromises {
		return nil, c.refuseUnfinished(b)
	}
	used := map[string]int64{owner: total}
	needed := filesToCopy(c.openBatches())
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
	if total <= MaxBatchBytes { // every scheduled run gets here, so sort only those that may have to go
		finished = slices.DeleteFunc(finished, func(old *Batch) bool { return old.Template.Owner != owner || used[owner] <= MaxOwnBatchBytes })
	}
	sortForRemoval(finished)
	if c.logVersion >= LogVersionCatchUps {
		finished = c.newestRunsLast(finished)
	}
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
	free(func(of string) bool { return total > MaxBatchBytes && used[of] > used[owner] })
	free(func(of string) bool { return total > MaxBatchBytes && of == owner })
	switch {
	case used[owner] > MaxOwnBatchBytes && c.logVersion >= LogVersionWholeBatches && needed[b.RetryOf]:
		return nil, &task.Error{Code: task.CodeNoRoom, Message: fmt.Sprintf("this retry, the batches that it repeats and the unfinished batches of %s would take more than %d MiB, which is its limit: "+
			"wait for those to finish, or read the results, delete the batch and submit its failed items as a new one", access.OwnerText(owner), MaxOwnBatchBytes>>20)}
	case used[owner] > MaxOwnBatchBytes:
		return nil, &task.Error{Code: task.CodeNoRoom, Message: fmt.Sprintf("the unfinished batches of %s would take more than %d MiB, which is its limit: wait for one to finish, or cancel one",
			access.OwnerText(owner), MaxOwnBatchBytes>>20)}
	case total > MaxBatchBytes:
		return nil, &task.Error{Code: task.CodeNoRoom, Message: fmt.Sprintf("the batches of all keys would take more than %d MiB, which is the limit: wait for one to finish", MaxBatchBytes>>20)}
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
