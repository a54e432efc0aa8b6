package state

import (
	"bytes"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"ecs/control/state/tree"
	"ecs/internal/task"
)

// BatchIDLength is the length of a batch's ID. The ID of an item's task is then as long as that
// of any other task, so that the state can find all items of a batch by their prefix.
const BatchIDLength = task.BatchIDLength

// maxItems is how many items the IDs can number.
const maxItems = 1_000_000

// Batch is many tasks that differ only in their arguments, variables and input. The leader turns
// its items into tasks a few at a time. A Batch in a snapshot never changes.
type Batch struct {
	// Template has the batch's ID, owner, idempotency key, Seq and time of submission, and the spec
	// that its items share. It is not one of the cluster's tasks.
	Template *task.Task
	Items    int
	Parallel int     // how many items may be unfinished tasks at once
	Quota    int     // as in Submit
	RetryOf  task.ID // the batch whose unsuccessful items this one repeats, or empty
	Rate     float64 // how many attempts may start per second; 0: any number
	Halt     Halt

	// Image is the image that the first item has found under the template's tag. A retry looks the tag up again.
	Image task.ImagePin
	// TimeZone is the zone in which the programs run, or empty. Runs have that of their schedule's input.
	TimeZone string

	// Name is shared by the runs of one job and their retries, and may be empty. Superseded means that a later
	// run of that name has begun.
	Name       string
	Superseded bool
	// Unscheduled means that the batch has a name, but is neither a run of a schedule nor a retry of one. A schedule of
	// that name ignores it. The field is false for batches from before LogVersionOwnSchedules.
	Unscheduled bool
	Columns     []string // the header of the table that the items were made from
	Pattern     ItemPattern

	// Timing is set if the batch is the input of a schedule. InputOf is set if the batch is a run of a schedule, and
	// names the input whose Pieces it shares.
	Timing  *Timing
	InputOf task.ID
	// SharedFilesOf is the input whose Template.StoredFiles a run and its retries read, instead of having a copy.
	SharedFilesOf task.ID
	// CatchUpAt is the earlier time for which somebody has started a run of a schedule. Retries of the run have it too.
	CatchUpAt time.Time
	// MissedAt is the last due time that a removed schedule of this name had not started.
	MissedAt time.Time

	// OriginalItems is how many items the first of a series of retried batches had. It is 0 before LogVersionWholeBatches.
	OriginalItems int

	// PieceCount and PieceBytes announce the number and the total size of Pieces.
	PieceCount int
	PieceBytes int64
	// Pieces are the items in order, and then the tars of files. They are kept for a retry until the
	// batch is forgotten.
	Pieces   []Piece
	StoredAt time.Time // when the last of Pieces or of ItemFiles was stored

	// ItemFilesOf is empty unless each item has files of its own. It is then the batch to which they are sent: this
	// one, the first of a series of retries, or the input of a schedule. Only that batch has ItemFiles, in the order of the items.
	ItemFilesOf task.ID
	ItemFiles   []task.Bundle

	// Started is how many items have become tasks. They are the first ones.
	Started int
	// Paused means that no item becomes a task, and that those which wait for a node are held.
	Paused bool
	// StopAs, if set, is the outcome that the other items have ended with.
	StopAs     task.Outcome
	StopReason string
	// Halted means that the batch has stopped itself as Halt says. StopAs is task.Cancelled then, although running
	// items may go on until somebody cancels the batch.
	Halted, CancelledAfterHalt bool
	// Ends has one entry for each item that has ended, in that order. Snapshots share the array behind
	// it, like that behind Pieces: only the newest one appends, beyond the length that the others see.
	Ends       []End
	FinishedAt time.Time
	// Moved are the bundles of results in the object store, in the order of Ends. Snapshots share its array too.
	Moved []MovedResults

	// These follow from the tasks and from Ends.
	Queued, Held, Running int
	Succeeded, Cancelled  int
	Records               ItemRecords
}

// ItemPattern has the arguments and variables of a batch's items with their placeholders, as the client has described
// them. It is only shown, and may be empty.
type ItemPattern struct{ Args, Env []string }

// Bytes estimates the memory for the pattern.
func (p ItemPattern) Bytes() (n int64) {
	for _, word := range slices.Concat(p.Args, p.Env) {
		n += 16 + int64(len(word))
	}
	return n
}

// Piece is an encrypted part of a batch. Package batch knows its format.
type Piece struct {
	First  int // the index of its first item; for a part of a tar, Batch.Items plus the number of that tar
	Sealed []byte
}

// ID returns the batch's ID.
func (b *Batch) ID() task.ID { return b.Template.ID }

// Stored reports whether all pieces have arrived. No item starts before that.
func (b *Batch) Stored() bool { return len(b.Pieces) == b.PieceCount }

// Uploading reports whether the batch waits for more pieces.
func (b *Batch) Uploading() bool { return !b.Stored() && !b.Finished() }

// KeyConflict returns the refusal of another request with the idempotency key of this batch.
func (b *Batch) KeyConflict() error {
	return &task.Error{Code: task.CodeKeyConflict, Task: b.ID(), Message: fmt.Sprintf("this idempotency key was used for another batch, %s", b.ID())}
}

// Finished reports whether all items have ended.
func (b *Batch) Finished() bool { return len(b.Ends) == b.Items }

// Startable returns how many more items may become tasks now.
func (b *Batch) Startable() int {
	if !b.Stored() || b.AwaitsFiles() || b.StopAs != "" || b.Timing != nil || b.Paused {
		return 0
	}
	return min(b.suppliedItems()-b.Started, b.Parallel-(b.Started-len(b.Ends)))
}

// ItemID returns the ID of the task of an item.
func (b *Batch) ItemID(index int) task.ID { return task.ID(fmt.Sprintf("%s-%06d", b.ID(), index)) }

// IndexOf is the inverse of ItemID. It returns false for an ID that is not of this batch.
func (b *Batch) IndexOf(id task.ID) (int, bool) {
	digits, ok := strings.CutPrefix(string(id), string(b.ID())+"-")
	index, err := strconv.ParseUint(digits, 10, 31)
	return int(index), ok && err == nil
}

// hasStarted reports whether the ID is that of an item that has become a task. b may be nil.
func (b *Batch) hasStarted(id task.ID) bool {
	if b == nil {
		return false
	}
	index, ok := b.IndexOf(id)
	return ok && index < b.Started && id == b.ItemID(index)
}

// abandonedAfter is how long a batch whose pieces have stopped arriving is kept.
const abandonedAfter = 10 * time.Minute

// Deadline returns when the batch may be forgotten, if it has finished or is incomplete.
func (b *Batch) Deadline() (time.Time, bool) {
	if b.Finished() && b.Timing != nil { // its upload was given up, and it has no results
		return b.FinishedAt.Add(abandonedAfter), true
	}
	if b.Finished() {
		return b.FinishedAt.Add(b.Template.Spec.Retention), true
	}
	return b.StoredAt.Add(abandonedAfter), !b.Stored()
}

// addEnd records the end of an item.
func (b *Batch) addEnd(e End) {
	b.Ends = append(b.Ends, e)
	switch {
	case e.Succeeded():
		b.Succeeded++
	case e.Outcome() == task.Cancelled:
		b.Cancelled++
	}
}

// End is what a batch keeps of an item that has ended, even after the record of its task is
// deleted. From the lowest bit on, it has the item's index (32 bits), the position of its outcome in
// task.Outcomes (8 bits), and its exit code plus one, or zero if it has none.
type End uint64

var allOutcomes = task.Outcomes()

func newEnd(index int, r *task.Result) End {
	e := End(index) | End(slices.Index(allOutcomes, r.Outcome))<<32
	switch {
	case !r.HasExit:
		return e
	case r.ExitCode < 0 || r.ExitCode > 255: // no process has such a code, but an agent may report anything
		return e | (255+1)<<40
	}
	return e | End(r.ExitCode+1)<<40
}

// Index returns the index of the item.
func (e End) Index() int { return int(uint32(e)) }

// Outcome returns the outcome of the item's task.
func (e End) Outcome() task.Outcome { return allOutcomes[uint8(e>>32)] }

// ExitCode returns the exit code of the item's program, if it has one.
func (e End) ExitCode() (code int, known bool) { return int(e>>40) - 1, e>>40 != 0 }

// Succeeded reports whether the item's program exited with 0.
func (e End) Succeeded() bool {
	code, _ := e.ExitCode()
	return code == 0 && e.Outcome() == task.Exited
}

// Batch finds a batch, or returns nil.
func (sn *Snapshot) Batch(id task.ID) *Batch {
	b, _ := sn.batches.Get([]byte(id))
	return b
}

// WatchBatch returns a batch or nil, and a channel that closes when it changes.
func (sn *Snapshot) WatchBatch(id task.ID) (*Batch, <-chan struct{}) {
	return sn.batches.Watch([]byte(id))
}

// WatchBatches returns a channel that closes when any batch changes, or when one of its items is
// queued, placed or finished.
func (sn *Snapshot) WatchBatches() <-chan struct{} { return sn.batches.WatchPrefix(nil) }

// Batches iterates over all batches by ID, which is the order of their submission.
func (sn *Snapshot) Batches() iter.Seq[*Batch] { return sn.batches.Values(nil) }

// RepeatedBatch returns the batch that has the idempotency key of a template, if it was stored completely.
func (sn *Snapshot) RepeatedBatch(t *task.Task) (*Batch, error) {
	b := sn.BatchByKey(t.Owner, t.Key)
	switch {
	case b != nil && !bytes.Equal(b.Template.BodyMAC, t.BodyMAC):
		return nil, b.KeyConflict()
	case b != nil && b.Uploading():
		return nil, nil
	}
	return b, nil
}

// OpenItems iterates over the unfinished tasks of a batch, by index.
func (sn *Snapshot) OpenItems(b *Batch) iter.Seq[*task.Task] { return openItems(sn.tasks, b) }

func openItems(in tree.Reader[*task.Task], b *Batch) iter.Seq[*task.Task] {
	return in.Values([]byte(ItemsOf(b.ID())))
}
