package state

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"ecs/control/state/tree"
	"ecs/internal/task"
)

// BatchesNamed iterates over an owner's runs of a name and over their retries, by ID.
func (sn *Snapshot) BatchesNamed(owner, name string) iter.Seq[*Batch] {
	return batchesNamed(sn.batches, sn.batchNames, owner, name)
}

func (c *change) batchesNamed(owner, name string) iter.Seq[*Batch] {
	return batchesNamed(c.batches.byID, c.batchIndex.names.Current(), owner, name)
}

func batchesNamed(all tree.Reader[*Batch], names tree.Sorted[batchName], owner, name string) iter.Seq[*Batch] {
	return func(yield func(*Batch) bool) {
		names.Ascend(batchName{owner: owner, name: name}, func(e batchName) bool {
			b, _ := all.Get([]byte(e.id))
			return e.owner == owner && e.name == name && yield(b)
		})
	}
}

// supersede marks the earlier runs with the name of a new batch. The mark keeps the name from falling back to
// old results when the new run is deleted before them. A retry belongs to the run that it repeats, and a trial
// with the name of a schedule supersedes only other trials.
func (c *change) supersede(b *Batch) {
	switch {
	case b.Name == "":
	case b.RetryOf != "":
		of := c.batches.get(b.RetryOf)
		b.Superseded = of == nil || of.Superseded
		if of != nil {
			b.CatchUpAt = of.CatchUpAt
		}
	case !b.CatchUpAt.IsZero() && c.hasLaterRun(b):
		b.Superseded = true
	default:
		isTrial := b.Unscheduled && c.schedules.current().Find(b.Template.Owner, b.Name) != nil
		for _, earlier := range slices.Collect(c.batchesNamed(b.Template.Owner, b.Name)) {
			if earlier.Superseded || isTrial && !earlier.Unscheduled {
				continue
			}
			c.batches.change(earlier.ID()).Superseded = true
			if !b.CatchUpAt.IsZero() { // it may be for an earlier time than the one that was missed
				b.MissedAt = later(b.MissedAt, earlier.MissedAt)
			}
		}
	}
}

// isUnscheduled returns Batch.Unscheduled for a new batch.
func (c *change) isUnscheduled(asked *Batch) bool {
	if of := c.batches.get(asked.RetryOf); of != nil {
		return of.Unscheduled || isStartedByHand(of)
	}
	return isStartedByHand(asked)
}

// isStartedByHand reports whether a batch has a name, and is neither a run of a schedule nor a retry.
func isStartedByHand(b *Batch) bool { return b.Name != "" && b.InputOf == "" && b.RetryOf == "" }

// NewestRun returns the first batch of the run that a name stands for, or nil. While the name has a schedule, that is
// always one of the schedule's own runs.
func (sn *Snapshot) NewestRun(owner, name string) (newest *Batch) {
	s := sn.schedules.Find(owner, name)
	for b := range sn.BatchesNamed(owner, name) {
		// Under older log versions, a batch that was started by hand has superseded scheduled runs too.
		isLastStarted := s != nil && b.Template.Seq == s.StartedSeq && b.CatchUpAt.IsZero()
		switch {
		case b.InputOf != "" && (!b.Superseded || isLastStarted):
			return b
		case s == nil && isStartedByHand(b) && !b.Superseded:
			newest = b
		}
	}
	return newest
}

// hasLaterRun reports whether a schedule with the name of a catch-up has started a run for a later time.
func (c *change) hasLaterRun(catchUp *Batch) bool {
	owner := catchUp.Template.Owner
	started := make(map[task.ID]time.Time)
	for b := range c.batchesNamed(owner, catchUp.Name) {
		if b.InputOf != "" && !b.Superseded { // it may be of a removed schedule, whose records are gone
			started[b.ID()] = cmp.Or(b.CatchUpAt, b.Template.SubmittedAt.Truncate(time.Minute))
		}
	}
	for _, r := range cmp.Or(c.schedules.current().Find(owner, catchUp.Name), &Schedule{}).Runs {
		if r.Batch != "" {
			started[r.Batch] = r.DueAt.Truncate(time.Second)
		}
	}
	return slices.ContainsFunc(slices.Collect(maps.Values(started)), catchUp.CatchUpAt.Before)
}

// noteMissed keeps the results of a name outdated after its schedule is gone.
func (c *change) noteMissed(s *Schedule, due time.Time) {
	for _, b := range slices.Collect(c.batchesNamed(s.Owner, s.Name)) {
		if !b.Superseded && due.After(b.MissedAt) {
			c.batches.change(b.ID()).MissedAt = due
		}
	}
}

// IsNewestRun reports whether a batch is the newest finished run of a schedule, or a retry of that. b may be nil.
func (sn *Snapshot) IsNewestRun(b *Batch) bool { return sn.schedules.isNewestRun(sn.batches, b) }

func (x Schedules) isNewestRun(in tree.Reader[*Batch], b *Batch) bool {
	if b == nil || b.Name == "" {
		return false
	}
	for _, r := range cmp.Or(x.Find(b.Template.Owner, b.Name), &Schedule{}).Runs {
		if r.Ends != nil {
			return slices.ContainsFunc(retryChain(in, b), func(b *Batch) bool { return b.ID() == r.Batch })
		}
	}
	return false
}

// RetryChain returns a batch, followed by the batches that it repeats.
func (sn *Snapshot) RetryChain(b *Batch) []*Batch { return retryChain(sn.batches, b) }

// retryChain returns a batch, followed by the batches that it repeats directly or through other retries.
func retryChain(in tree.Reader[*Batch], b *Batch) []*Batch {
	all := []*Batch{b}
	for {
		of, _ := in.Get([]byte(b.RetryOf))
		if of == nil || of.Template.Seq >= b.Template.Seq { // the comparison ends the loop if an ID was used again
			return all
		}
		all, b = append(all, of), of
	}
}
