package state

import (
	"fmt"
	"sort"

	"ecs/internal/task"
)

// Apply depends on these numbers.
const (
	// maxItemBundles limits the uploads of one batch, because each takes memory.
	maxItemBundles = 100_000
	// itemBundleBytes estimates the memory for one of them.
	itemBundleBytes = 96
)

// ErrItemFilesGone refuses a retry whose items have lost their own files.
var ErrItemFilesGone = &task.Error{Code: task.CodeNothingToRetry,
	Message: "the files of the items were deleted with the batch to which they were sent: submit the items again, with their files"}

// NoteItemFiles records that the object store has the files of more items of a batch. Items that have
// their files already keep them.
type NoteItemFiles struct {
	Batch  task.ID
	Bundle task.Bundle // has one tar for each item, or an empty entry
}

func (cmd NoteItemFiles) apply(c *change) Outcome {
	b := c.batchOrInput(cmd.Batch)
	switch {
	case c.logVersion < LogVersionWholeBatches:
		return Outcome{Err: ErrLogVersionPending("sending files for each item")}
	case b != nil && cmd.Bundle.End() <= b.ItemFilesStored():
		return Outcome{Existed: true}
	case b == nil || !b.AwaitsItemFiles():
		return Outcome{Err: ErrFilesNotAwaited}
	case !b.continuesWith(cmd.Bundle):
		return refuse(task.CodeBadRequest, "the files are not those of the next items of their batch")
	}
	err := c.refuseFiles(b.Template.Owner, cmd.Bundle.Bytes)
	if len(b.ItemFiles) == maxItemBundles {
		err = &task.Error{Code: task.CodeForbidden, Message: fmt.Sprintf(
			"the files of a batch may arrive in at most %d requests: send those of more items in each request, or split the batch", maxItemBundles)}
	}
	if err != nil {
		StopBatch{Batch: cmd.Batch, Outcome: task.StartFailed, Reason: err.Message}.apply(c)
		return Outcome{Err: err}
	}
	b = c.batches.change(cmd.Batch)
	b.ItemFiles, b.StoredAt = append(b.ItemFiles, cmd.Bundle), c.now
	c.countStored(b.Template.Owner, cmd.Bundle.Bytes)
	return c.adoptInput(b)
}

// continuesWith reports whether a bundle is valid as the next one of ItemFiles.
func (b *Batch) continuesWith(next task.Bundle) bool {
	stored := b.ItemFilesStored()
	return b.HoldsItemFiles() && next.Name != "" && next.Bytes > 0 && next.Bytes <= task.MaxResult &&
		next.First <= stored && stored < next.End() && next.End() <= b.Items
}

// refuseItemFiles refuses a new batch whose items could not get the files that another batch holds for them.
func (c *change) refuseItemFiles(b *Batch) error {
	switch holder := c.batchOrInput(b.ItemFilesOf); {
	case b.SharedFilesOf != "" && c.schedules.current().Input(b.SharedFilesOf) == nil:
		return ErrItemFilesGone
	case b.ItemFilesOf == "":
	case c.logVersion < LogVersionWholeBatches:
		return ErrLogVersionPending("a batch with files for each item")
	case !b.HoldsItemFiles() && (holder == nil || holder.Template.Owner != b.Template.Owner):
		return ErrItemFilesGone
	}
	return nil
}

// HoldsItemFiles reports whether the items have files of their own, and these are sent to this batch.
func (b *Batch) HoldsItemFiles() bool { return b.ItemFilesOf == b.ID() }

// AwaitsItemFiles reports whether the batch waits for the files of some of its items.
func (b *Batch) AwaitsItemFiles() bool {
	return b.HoldsItemFiles() && b.ItemFilesStored() < b.Items && b.StopAs == ""
}

// NextItemLacksFiles reports whether the next item can't start before more files have arrived.
func (b *Batch) NextItemLacksFiles() bool {
	return b.AwaitsItemFiles() && (b.Started == b.ItemFilesStored() || b.Timing != nil)
}

// ItemFilesStored returns how many items have their own files in the object store. They are the first ones.
func (b *Batch) ItemFilesStored() int {
	switch {
	case b.ItemFilesOf != "" && !b.HoldsItemFiles():
		return b.Items // a retry is accepted only then
	case len(b.ItemFiles) == 0:
		return 0
	}
	return b.ItemFiles[len(b.ItemFiles)-1].End()
}

// suppliedItems returns how many items do not wait for files of their own.
func (b *Batch) suppliedItems() int {
	if b.HoldsItemFiles() {
		return b.ItemFilesStored()
	}
	return b.Items
}

// FindItemFiles returns the first bundle that has the files of an item. b may be nil.
func (b *Batch) FindItemFiles(index int) (task.Bundle, bool) {
	if b == nil || !b.HoldsItemFiles() || index >= b.ItemFilesStored() {
		return task.Bundle{}, false
	}
	return b.ItemFiles[sort.Search(len(b.ItemFiles), func(i int) bool { return b.ItemFiles[i].End() > index })], true
}

// itemFilesBytes returns the size of ItemFiles in the object store.
func (b *Batch) itemFilesBytes() (n int64) {
	for _, bundle := range b.ItemFiles {
		n += bundle.Bytes
	}
	return n
}

// itemFilesMemory returns the most memory that ItemFiles can come to use.
func (b *Batch) itemFilesMemory() int64 {
	if !b.HoldsItemFiles() {
		return 0
	}
	return int64(min(b.Items, maxItemBundles)) * itemBundleBytes
}
