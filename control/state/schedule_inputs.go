package state

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"ecs/control/state/tree"
	"ecs/internal/access"
	"ecs/internal/task"
)

// The input of a schedule arrives as a batch with a Timing, so that its items and files travel like those of any batch. The
// command that completes it takes it out of the batches, and creates or replaces the schedule. An upload that breaks
// off therefore leaves the earlier schedule as it was.

// Limits on the memory for schedules, in bytes. Apply depends on them.
const (
	maxOwnScheduleBytes = 128 << 20
	// When all owners together have maxScheduleBytes, each may still have assuredScheduleBytes.
	maxScheduleBytes     = 512 << 20
	assuredScheduleBytes = 8 << 20
	// runsBytes is what the last runs of a schedule count as.
	runsBytes = 4 << 10
)

// inputEntry is the input of a schedule, or a former input whose files a batch still needs.
type inputEntry struct {
	id    task.ID
	batch *Batch
}

func (a inputEntry) less(b inputEntry) bool { return a.id < b.id }

// scheduleIndexes are the schedules as the writer sees them.
type scheduleIndexes struct {
	byName   tree.Index[*Schedule]
	inputs   tree.Index[inputEntry]
	ownBytes map[string]int64 // the memory for inputs, by owner
	allBytes int64
}

func newScheduleIndexes() scheduleIndexes {
	return scheduleIndexes{byName: tree.NewIndex(degree, (*Schedule).isBefore), inputs: tree.NewIndex(degree, inputEntry.less), ownBytes: make(map[string]int64)}
}

func (x *scheduleIndexes) current() Schedules {
	return Schedules{byName: x.byName.Current(), inputs: x.inputs.Current()}
}

// Input finds the complete input of a schedule by its ID, or returns nil.
func (x Schedules) Input(id task.ID) *Batch {
	e, _ := x.inputs.Get(inputEntry{id: id})
	return e.batch
}

// BatchOrInput finds a batch or the input of a schedule, both of which can have files in the object store. It may return nil.
func (sn *Snapshot) BatchOrInput(id task.ID) *Batch {
	if b := sn.Batch(id); b != nil {
		return b
	}
	return sn.schedules.Input(id)
}

func (c *change) batchOrInput(id task.ID) *Batch {
	if b := c.batches.get(id); b != nil {
		return b
	}
	return c.schedules.current().Input(id)
}

// BatchesAndInputs iterates over all that BatchOrInput finds.
func (sn *Snapshot) BatchesAndInputs() iter.Seq[*Batch] {
	return func(yield func(*Batch) bool) {
		for b := range sn.Batches() {
			if !yield(b) {
				return
			}
		}
		sn.schedules.inputs.Scan(func(e inputEntry) bool { return yield(e.batch) })
	}
}

// count adds an input (sign 1), or removes it (sign -1).
func (x *scheduleIndexes) count(input *Batch, sign int64) {
	if e := (inputEntry{input.ID(), input}); sign > 0 {
		x.inputs.Insert(e)
	} else {
		x.inputs.Remove(e)
	}
	owner, more := input.Template.Owner, sign*(input.inputBytes()+runsBytes)
	x.allBytes += more
	if x.ownBytes[owner] += more; x.ownBytes[owner] == 0 {
		delete(x.ownBytes, owner)
	}
}

// refuseInput refuses a new input that would replace another key's schedule unasked, or for which there is no room.
func (c *change) refuseInput(input *Batch) *task.Error {
	x, owner, more := &c.schedules, input.Template.Owner, input.inputBytes()+runsBytes
	old := x.current().Find(owner, input.Timing.Name)
	if c.logVersion >= LogVersionOwnSchedules && needsConsent(old, input.Template.Submitter(), input.Timing) {
		holder, _ := c.access.keysByID.Get([]byte(old.Input.Template.Submitter()))
		return errScheduleExists(old, holder)
	}
	if old != nil && !c.needsFilesOf(old.Input) {
		more -= old.Input.inputBytes() + runsBytes
	}
	limit, why := int64(maxOwnScheduleBytes), ""
	if x.allBytes+more > maxScheduleBytes {
		limit, why = assuredScheduleBytes, " while the cluster has so many schedules"
	}
	if more <= 0 || x.ownBytes[owner]+more <= limit {
		return nil
	}
	return &task.Error{Code: task.CodeTooMany, Message: fmt.Sprintf("the schedules of %s would take more than %d MiB, which is its limit%s: "+
		"remove some with `ecsctl schedules rm`, or put their files into an image", access.OwnerText(owner), limit>>20, why)}
}

func isCompleteInput(b *Batch) bool {
	return b.Timing != nil && b.Stored() && b.StopAs == "" && !b.AwaitsFiles() && !b.AwaitsItemFiles()
}

// adoptInput creates or replaces a schedule if b is its input and is complete now.
func (c *change) adoptInput(b *Batch) Outcome {
	if !isCompleteInput(b) {
		return Outcome{}
	}
	if err := c.refuseInput(b); err != nil { // other inputs may have arrived since this one began
		c.removeBatch(b.ID())
		return Outcome{Err: err}
	}
	c.takeInput(b)
	if !b.Finished() {
		c.useImage(b.Template, -1) // each run looks its image up again
	}
	s := Schedule{Owner: b.Template.Owner, Name: b.Timing.Name}
	old := c.schedules.current().Find(s.Owner, s.Name)
	if old != nil {
		s = *old
		defer c.releaseInput(old.Input.ID())
	}
	// With the same times, a run that is due at this moment still starts. Other times count only from now on.
	switch {
	case old != nil && old.Input.Timing.SameTimes(b.Timing):
	case old != nil && c.logVersion >= LogVersionCatchUps:
		c.recordLateRun(&s, b.Timing)
		s.restart(c.now)
	default:
		s.Through, s.GapAfter = later(s.Through, c.now), later(s.GapAfter, c.now)
	}
	if s.StartedSeq == 0 && s.Position(c.now).Sub(c.now) > leastGap { // it was stored while the clock was wrong
		s.DueTimes = DueTimes{Through: c.now, Uncertain: s.Uncertain}
	}
	c.stopUploads(&s, b.Template.Seq)
	s.Input, s.Revision = b, c.nextSeq()
	c.schedules.byName.Insert(&s)
	return Outcome{}
}

// recordLateRun records the due times that a schedule has not started when it gets other times. They would otherwise
// vanish without a trace.
func (c *change) recordLateRun(s *Schedule, next *Timing) {
	settled := s.Position(c.now)
	if !next.LateLast.After(settled) {
		return
	}
	r := Run{DueAt: next.LateLast, Reason: "the schedule got other times before the run could start"}
	if next.LateFirst.After(settled) && next.LateFirst.Before(next.LateLast) {
		r.DueAt, r.Until = next.LateFirst, next.LateLast
	}
	c.recordRun(s, r)
}

// stopUploads ends the incomplete inputs of a schedule that began before a Seq, which would otherwise undo a newer change.
func (c *change) stopUploads(s *Schedule, before uint64) {
	for _, b := range slices.Collect(c.batchesNamed(s.Owner, "")) {
		if b.Timing != nil && b.Timing.Name == s.Name && b.Template.Seq < before {
			StopBatch{Batch: b.ID(), Outcome: task.Cancelled, Reason: "the schedule was replaced or removed"}.apply(c)
		}
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// takeInput moves a batch to the inputs.
func (c *change) takeInput(b *Batch) {
	delete(c.batches.copies, b.ID())
	c.batches.byID.Delete([]byte(b.ID()))
	c.batchIndex.remove(b)
	c.schedules.count(b, 1)
}

// releaseInput removes an input that neither a schedule nor a batch needs. It ignores all other IDs.
func (c *change) releaseInput(id task.ID) {
	input := c.schedules.current().Input(id)
	if input == nil {
		return
	}
	if s := c.schedules.current().Find(input.Template.Owner, input.Timing.Name); s != nil && s.Input.ID() == id || c.needsFilesOf(input) {
		return
	}
	c.schedules.count(input, -1)
	c.countStored(input.Template.Owner, -input.storedBytes())
	if input.Template.Spec.AwaitFiles || input.HoldsItemFiles() {
		c.giveUp(folderOf(id, input.Template))
	}
}

// needsFilesOf reports whether a run, or a later retry of it, may read the files that the object store has for an input.
func (c *change) needsFilesOf(input *Batch) bool {
	for b := range c.batchesNamed(input.Template.Owner, input.Timing.Name) {
		if b.ItemFilesOf == input.ID() || b.SharedFilesOf == input.ID() {
			return true
		}
	}
	return false
}
