// Package history sums up finished tasks for the overview: the last hour by minute, and the last day by quarter hour.
//
// Every control node counts for itself while it applies the log, so a change of leader loses nothing, and reading costs
// the same however many tasks have finished. Raft's snapshots carry the sums, so a node that restarts or joins also
// knows about the tasks that have been deleted. The package starts no goroutine.
package history

import (
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// MaxHours is the length of the history.
	MaxHours = 24
	// AllOwners stands for the tasks of all owners together.
	AllOwners = "*"
	// keptFailures is how many of an owner's last failed tasks are remembered.
	keptFailures = 6
)

// scale divides the time before now into periods.
type scale struct {
	length int64 // of a period, in seconds
	count  int64 // including the current period
}

var (
	minutes  = scale{length: 60, count: 60}
	quarters = scale{length: 15 * 60, count: 4 * MaxHours}
)

// period is a part of a scale. Its fields are in seconds, and start counts from 1970.
type period struct{ start, length int64 }

// at returns the period that contains a time.
func (s scale) at(t time.Time) period { return period{t.Unix() - t.Unix()%s.length, s.length} }

// start returns when the oldest period begins, if the newest one contains now.
func (s scale) start(now time.Time) time.Time {
	return time.Unix(s.at(now).start-(s.count-1)*s.length, 0).UTC()
}

// History has the sums. Its methods may be called concurrently.
type History struct {
	now func() time.Time

	mu        sync.Mutex
	hour, day time.Time // when the oldest minute and the oldest quarter hour begin
	owners    map[string]*ledger
	nodes     map[task.NodeID]nodeRecord
}

// ledger is the history of one owner.
type ledger struct {
	periods  map[period]*sums
	failures []failure // the newest first; see addFailure
}

type failure struct {
	id    task.ID
	at    time.Time
	batch task.ID // empty if the task is no item
}

// New returns an empty history that uses the given function as its clock.
func New(now func() time.Time) *History {
	return &History{now: now, owners: make(map[string]*ledger), nodes: make(map[task.NodeID]nodeRecord)}
}

// Finished counts tasks that have just finished.
func (h *History) Finished(tasks []*task.Task) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.forgetOld(h.now())
	for _, t := range tasks {
		h.count(t)
		h.countAttempts(t)
	}
}

func (h *History) forgetOld(now time.Time) {
	if minutes.start(now).Equal(h.hour) {
		return
	}
	h.hour, h.day = minutes.start(now), quarters.start(now)
	for owner, l := range h.owners {
		maps.DeleteFunc(l.periods, func(p period, _ *sums) bool { return !h.keeps(p) })
		if len(l.periods) == 0 {
			delete(h.owners, owner)
		}
	}
	maps.DeleteFunc(h.nodes, func(_ task.NodeID, r nodeRecord) bool { return r.at.Before(h.hour) })
}

func (h *History) keeps(p period) bool {
	if p.length == minutes.length {
		return p.start >= h.hour.Unix()
	}
	return p.start >= h.day.Unix()
}

func (h *History) count(t *task.Task) {
	for _, s := range [...]scale{minutes, quarters} {
		last := s.at(t.FinishedAt)
		if !h.keeps(last) { // the log is being applied again after a restart
			continue
		}
		for _, owner := range [...]string{AllOwners, t.Owner} {
			l := h.ledgerOf(owner)
			l.at(last).countEnd(t)
			s.spread(t, t.FinishedAt, l.at)
			if s == quarters && t.Failed() {
				l.addFailure(failure{t.ID, t.FinishedAt, t.Batch})
			}
		}
	}
}

// addFailure keeps the last keptFailures failures, and as many with only one item of each batch.
func (l *ledger) addFailure(f failure) {
	l.failures = slices.Insert(l.failures, 0, f)
	if len(l.failures) > keptFailures {
		older := slices.DeleteFunc(oneOfEachBatch(l.failures), func(f failure) bool {
			return slices.Contains(l.failures[:keptFailures], f)
		})
		l.failures = append(l.failures[:keptFailures], older...)
	}
}

// oneOfEachBatch returns the first keptFailures failures, without any further items of their batches.
func oneOfEachBatch(all []failure) (found []failure) {
	for _, f := range all {
		repeats := f.batch != "" && slices.ContainsFunc(found, func(newer failure) bool { return newer.batch == f.batch })
		if !repeats && len(found) < keptFailures {
			found = append(found, f)
		}
	}
	return found
}

func idsOf(failures []failure) (ids []task.ID) {
	for _, f := range failures[:min(len(failures), keptFailures)] {
		ids = append(ids, f.id)
	}
	return ids
}

func (h *History) ledgerOf(owner string) *ledger {
	if h.owners[owner] == nil {
		h.owners[owner] = &ledger{periods: make(map[period]*sums)}
	}
	return h.owners[owner]
}

func (l *ledger) at(p period) *sums {
	if l.periods[p] == nil {
		l.periods[p] = new(sums)
	}
	return l.periods[p]
}

// Report is the last hours of one owner, or of all.
type Report struct {
	Periods  []api.Period // the oldest first
	Total    api.Period
	Failures []task.ID // the newest first; their tasks may have been deleted
	// VariedFailures has only one item of each batch, so that a large batch does not hide all other failures.
	VariedFailures []task.ID
}

// Report returns an owner's last hour by minute, or up to MaxHours by quarter hour. The history knows only finished
// tasks, so the caller passes the owner's running tasks, and Report adds the resources that they have reserved so far.
func (h *History) Report(owner string, hours int, running iter.Seq[*task.Task]) Report {
	s := minutes
	if hours > 1 {
		s = scale{length: quarters.length, count: 4 * int64(hours)}
	}
	now := h.now()
	first, length := s.start(now), time.Duration(s.length)*time.Second
	all := make([]sums, s.count)
	for t := range running {
		s.spread(t, now, func(p period) *sums { return &all[(p.start-first.Unix())/s.length] })
	}
	failures := h.addFinished(owner, s, now, all)
	r := Report{Failures: idsOf(failures), VariedFailures: idsOf(oneOfEachBatch(failures))}
	var total sums
	for i := range all {
		start := first.Add(time.Duration(i) * length)
		r.Periods = append(r.Periods, all[i].period(start, min(length, now.Sub(start))))
		total.add(&all[i])
	}
	r.Total = total.period(first, now.Sub(first))
	return r
}

// addFinished adds an owner's sums to all periods of a scale up to now, and returns the owner's last failures in them.
func (h *History) addFinished(owner string, s scale, now time.Time, all []sums) []failure {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.forgetOld(now)
	l, first := h.owners[owner], s.start(now)
	if l == nil {
		return nil
	}
	for i := range all {
		if found := l.periods[period{first.Unix() + int64(i)*s.length, s.length}]; found != nil {
			all[i].add(found)
		}
	}
	return slices.DeleteFunc(slices.Clone(l.failures), func(f failure) bool { return f.at.Before(first) })
}
