package state

import (
	"fmt"
	"iter"

	"ecs/control/state/tree"
	"ecs/internal/access"
	"ecs/internal/task"
)

// Stored is how many bytes the tasks, batches and images of one owner keep; see StoredBytes.
type Stored struct {
	Owner string
	Bytes int64
}

func (a Stored) less(b Stored) bool { return a.Owner < b.Owner }

// StoredBytes returns what a task keeps until its record is deleted: the output of its attempts and its output
// files, wherever they are, and the files that were uploaded to the object store for it.
func StoredBytes(t *task.Task) (n int64) {
	plausible := func(size int64) int64 { return min(max(size, 0), task.MaxResult) } // an agent may report anything
	if t.StoredFiles != nil {
		n = plausible(t.StoredFiles.Bytes)
	}
	for i := range t.Attempts {
		if o := t.Attempts[i].Output; o != nil {
			n += plausible(o.Stdout.Kept) + plausible(o.Stderr.Kept)
		}
	}
	if r := t.Result; r != nil {
		n += plausible(r.Stdout.Kept) + plausible(r.Stderr.Kept)
		if r.Outputs != nil {
			n += plausible(r.Outputs.Bytes)
		}
	}
	return n
}

// storedBytes is StoredBytes for a batch's files, and for its results that have moved to the object store.
func (b *Batch) storedBytes() int64 {
	n := StoredBytes(b.Template) + b.itemFilesBytes()
	for _, m := range b.Moved {
		n += m.KeptBytes
	}
	return n
}

func storedBy(in tree.Sorted[Stored], owner string) int64 {
	s, _ := in.Get(Stored{Owner: owner})
	return s.Bytes
}

// StoredBy returns how many bytes the tasks, batches and images of an owner keep.
func (sn *Snapshot) StoredBy(owner string) int64 { return storedBy(sn.stored, owner) }

// Stored iterates over the owners who keep any bytes, by name.
func (sn *Snapshot) Stored() iter.Seq[Stored] { return sn.stored.Scan }

// countStored counts more bytes for an owner, or fewer if more is negative.
func (c *change) countStored(owner string, more int64) {
	if more == 0 {
		return
	}
	before := storedBy(c.stored.Current(), owner)
	if now := (Stored{Owner: owner, Bytes: before + more}); now.Bytes == 0 {
		c.stored.Remove(now)
	} else {
		c.stored.Insert(now)
	}
	if limits, ok := c.access.ceilings.Get([]byte(owner)); ok && (before >= limits.Stored) != (before+more >= limits.Stored) {
		c.access.ceilings.Insert([]byte(owner), limits) // for the scheduler, which looks again when this tree changes
	}
}

// withStoredReached returns the ceilings of an owner, which may be nil, with the field StoredReached.
func withStoredReached(c *access.Ceilings, stored tree.Sorted[Stored], owner string) *access.Ceilings {
	if c == nil || c.Stored <= 0 || storedBy(stored, owner) < c.Stored {
		return c
	}
	reached := *c
	reached.StoredReached = true
	return &reached
}

// StoredTooMuch explains why the tasks of an owner at its ceiling on stored bytes do not start.
func StoredTooMuch(owner string, stored, ceiling int64) string {
	return keepsTooMuch(owner, stored, ceiling, "quota") + imagesCount + "; the retention of a batch's results begins only when the batch ends, " +
		"so read them and then use `ecsctl batch cancel` and `ecsctl batch rm`"
}

// imagesCount follows keepsTooMuch in the messages that are not stored.
const imagesCount = "; stored images count too, and go with `ecsctl images rm` and `ecsctl images prune`"

// keepsTooMuch is also stored as the reason of a batch's end, so another text needs another log version.
// That is why the stored reason has an older term for the quota than the other messages.
func keepsTooMuch(owner string, stored, ceiling int64, term string) string {
	return fmt.Sprintf("%s keeps %d MiB of results and files, and may keep %d MiB: delete finished tasks with `ecsctl tasks rm`, or wait until their retention ends "+
		"(an admin can change the %s with `ecsctl keys update %s --max-stored`)", access.OwnerText(owner), stored>>20, ceiling>>20, term, owner)
}

// refuseFiles refuses input files with which an owner would reach its ceiling. They would keep their own
// tasks from starting.
func (c *change) refuseFiles(owner string, size int64) *task.Error {
	limits, _ := c.access.ceilings.Get([]byte(owner))
	stored := storedBy(c.stored.Current(), owner)
	if limits == nil || limits.Stored <= 0 || size < limits.Stored-stored {
		return nil
	}
	return &task.Error{Code: task.CodeForbidden, Message: fmt.Sprintf("the files of %d MiB do not fit, because %s", size>>20, keepsTooMuch(owner, stored, limits.Stored, "ceiling"))}
}
