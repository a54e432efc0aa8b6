package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"time"

	"ecs/control/state/tree"
	"ecs/internal/access"
	"ecs/internal/task"
)

// Timing says which schedule a batch is the input of, and when that runs. This package never interprets Cron and
// TimeZone, because the rules of a time zone can differ between machines.
type Timing struct {
	Name           string
	Cron, TimeZone string
	Overlap        bool // a run may start while another run or its retry is unfinished
	Replace        bool // the input may replace the schedule of another key
	// LateFirst and LateLast are the first and the last due time of the schedule that this one replaces which had passed
	// without being settled when the request arrived. They are zero if there was none.
	LateFirst, LateLast time.Time
}

// SameTimes reports whether both have the same due times.
func (t *Timing) SameTimes(other *Timing) bool {
	return t.Cron == other.Cron && t.TimeZone == other.TimeZone
}

// Schedule starts copies of a stored batch. A Schedule in a snapshot never changes.
type Schedule struct {
	Owner, Name string
	// Input has the Timing, and the task, items and files of each run. It never runs itself.
	Input  *Batch
	Paused bool
	// Revision rises whenever Input or DueTimes changes, so that a decision about an earlier state has no effect.
	Revision uint64
	DueTimes
	Runs       []Run  // the last keptRuns, the latest due time first
	StartedSeq uint64 // the Seq of the newest batch that the schedule has started
}

func (s *Schedule) isBefore(other *Schedule) bool {
	return cmp.Or(cmp.Compare(s.Owner, other.Owner), cmp.Compare(s.Name, other.Name)) < 0
}

// DueTimes says which due times of a schedule are settled, which means started or recorded as not started.
type DueTimes struct {
	Through time.Time // all due times up to this one are settled
	// No due time between GapAfter and GapBefore has started, because the clock passed them all at once. If the clock was
	// wrong and is set back, they can still run. A clock that was a year ahead would otherwise stop the schedule for a year.
	GapAfter, GapBefore time.Time
	// Uncertain means that the state was recovered, and that lost control nodes may have started later due times.
	Uncertain bool
}

// leastGap is how far the clock must go back before missed due times run after all. The clocks of two leaders differ by much less.
const leastGap = time.Hour

// Position returns the time after which the next due time lies, while the clock shows now.
func (p DueTimes) Position(now time.Time) time.Time {
	if p.GapBefore.Sub(now) > leastGap {
		return p.GapAfter
	}
	return p.Through
}

// restart makes other times count from now on. The time since Through becomes a gap, in case the clock is ahead. Of two
// gaps, the longer one is more likely to be a jump of the clock.
func (p *DueTimes) restart(now time.Time) {
	switch {
	case p.GapBefore.Sub(now) > leastGap: // the clock has returned
		p.GapAfter = later(p.GapAfter, now)
	case now.Sub(p.Through) > max(leastGap, p.GapBefore.Sub(p.GapAfter)):
		p.GapAfter, p.GapBefore = p.Through, now
	}
	p.Through = later(p.Through, now)
}

// StoredAhead reports whether the schedule was stored while the clock was far ahead of now. Such a schedule has
// not started a scheduled run yet, so counting its due times from now again cannot repeat a run.
func (s *Schedule) StoredAhead(now time.Time) bool {
	startedOnTime := func(r Run) bool { return r.Batch != "" && !r.Manual }
	return s.Position(now).Sub(now) > leastGap && !slices.ContainsFunc(s.Runs, startedOnTime)
}

// settle marks the due times of a run as settled. It returns false if one of them may have started before.
// overtakenBy is as in SettleRun.
func (p *DueTimes) settle(r Run, overtakenBy time.Time) bool {
	switch {
	case r.Last().Before(r.DueAt):
		return false
	case r.DueAt.After(p.Through):
		if overtakenBy.Sub(r.DueAt) > leastGap {
			p.GapAfter, p.GapBefore = p.Through, overtakenBy
		}
		p.Through = r.Last()
	case r.DueAt.After(p.GapAfter) && r.Last().Before(p.GapBefore):
		p.GapAfter = r.Last()
	default:
		return false
	}
	return true
}

// Run says what has become of a manual start, of a due time, or of consecutive due times that did not start.
type Run struct {
	DueAt  time.Time
	Until  time.Time // the last of several due times, or zero
	Manual bool
	Seq    uint64 // orders the record among batches

	Batch task.ID   // empty if the run did not start
	Ends  *ItemEnds // set when Batch has finished
	Fixed bool      // retries have made up for all items that had not succeeded

	Reason  string // why it did not start, for people
	Refused bool   // the cluster has refused its batch; otherwise a run without a batch was skipped
}

// Last returns the run's last due time.
func (r Run) Last() time.Time { return cmp.Or(r.Until, r.DueAt) }

// Schedules are the schedules of all owners.
type Schedules struct {
	byName tree.Sorted[*Schedule]
	inputs tree.Sorted[inputEntry]
}

// Schedules returns the stored schedules.
func (sn *Snapshot) Schedules() Schedules { return sn.schedules }

// Find returns the schedule of an owner, or nil.
func (x Schedules) Find(owner, name string) *Schedule {
	s, _ := x.byName.Get(&Schedule{Owner: owner, Name: name})
	return s
}

// All iterates over the schedules by owner and name.
func (x Schedules) All() iter.Seq[*Schedule] { return x.byName.Scan }

// From is like All, but begins at the position of an owner and a name.
func (x Schedules) From(owner, name string) iter.Seq[*Schedule] {
	return func(yield func(*Schedule) bool) { x.byName.Ascend(&Schedule{Owner: owner, Name: name}, yield) }
}

// Owners iterates over the owners who have schedules.
func (x Schedules) Owners() iter.Seq[string] {
	return func(yield func(string) bool) {
		for s, ok := x.byName.Ceiling(&Schedule{}); ok && yield(s.Owner); {
			s, ok = x.byName.Ceiling(&Schedule{Owner: s.Owner + "\x00"})
		}
	}
}

// RefuseReplacement returns an error if a key may not store a schedule with this timing, because another key of the
// same owner has one of that name.
func (sn *Snapshot) RefuseReplacement(owner, key string, next *Timing) error {
	old := sn.schedules.Find(owner, next.Name)
	if !needsConsent(old, key, next) {
		return nil
	}
	return errScheduleExists(old, sn.Key(old.Input.Template.Submitter()))
}

// needsConsent reports whether old is another key's schedule, and next lacks Replace. old may be nil.
func needsConsent(old *Schedule, key string, next *Timing) bool {
	return old != nil && !next.Replace && !access.SameHolder(old.Input.Template.Submitter(), key)
}

// errScheduleExists refuses to replace a schedule. holder is the schedule's key, or nil if that is unknown.
func errScheduleExists(s *Schedule, holder *access.Key) *task.Error {
	key := s.Input.Template.Submitter()
	if holder != nil {
		key = access.KeyLabel(key, holder.Name)
	}
	return &task.Error{Code: task.CodeScheduleExists, Message: fmt.Sprintf("the schedule %s runs with the key %s, "+
		"and was not changed: `ecsctl schedules show %[1]s` describes it; choose another name, or discard its command "+
		"and input with --replace (in programs, the option replace)", s.Name, key)}
}

// ReasonCopy says why a cluster that was restored as a copy starts no run. Like all reasons that this package stores in
// a Run, it can change only with the log version.
const ReasonCopy = "this cluster is a restored copy, which runs no schedules"

// ReasonPaused says why a paused schedule has skipped a run.
const ReasonPaused = "the schedule was paused"

// WhySkip returns why the schedule's own settings keep a run from starting, or "". unfinished is an unfinished run
// or retry of the schedule, or nil.
func (s *Schedule) WhySkip(manual bool, unfinished *Batch) string {
	switch {
	case s.Paused && !manual:
		return ReasonPaused
	case unfinished != nil && !s.Input.Timing.Overlap && unfinished.AwaitsResume():
		return fmt.Sprintf("the earlier batch %s was paused, and had not been resumed or cancelled", unfinished.ID())
	case unfinished != nil && !s.Input.Timing.Overlap:
		return fmt.Sprintf("the earlier batch %s had not finished", unfinished.ID())
	}
	return ""
}
