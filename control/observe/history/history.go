// Package history sums up the tasks of the last hour by minute, for the overview.
//
// Every control node counts for itself while it applies the log, so a change of leader loses
// nothing, and reading costs the same however many tasks have finished. Nothing is stored: a node
// that starts from a snapshot counts the tasks in it, and misses those that were deleted before.
// The package starts no goroutine.
package history

import (
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// Minutes is the length of the history, including the current minute.
	Minutes = 60
	// AllOwners stands for the tasks of all owners together.
	AllOwners = "*"
	// keptFailures is how many of an owner's last failed tasks are remembered.
	keptFailures = 6
)

// History has the sums. Its methods may be called concurrently.
type History struct {
	now func() time.Time

	mu     sync.Mutex
	first  int64 // the oldest minute that is kept, since 1970
	owners map[string]*ledger
	nodes  map[task.NodeID]nodeRecord
}

// ledger is the history of one owner.
type ledger struct {
	minutes  map[int64]*sums
	failures []failure // the newest first
}

type failure struct {
	id task.ID
	at time.Time
}

// New returns an empty history that uses the given function as its clock.
func New(now func() time.Time) *History {
	return &History{now: now, owners: make(map[string]*ledger), nodes: make(map[task.NodeID]nodeRecord)}
}

func minuteOf(t time.Time) int64     { return t.Unix() / 60 }
func startOf(minute int64) time.Time { return time.Unix(minute*60, 0).UTC() }

// Finished counts tasks that have just finished.
func (h *History) Finished(tasks []*task.Task) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.forgetOld(h.now())
	for _, t := range tasks {
		h.count(t)
	}
}

// Restored replaces the history by that of the tasks in a snapshot.
func (h *History) Restored(sn *state.Snapshot) {
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.owners)
	clear(h.nodes)
	h.forgetOld(h.now())
	for t := range sn.FinishedSince(startOf(h.first)) {
		h.count(t)
	}
}

func (h *History) forgetOld(now time.Time) {
	first := minuteOf(now) - Minutes + 1
	if first == h.first {
		return
	}
	h.first = first
	for owner, l := range h.owners {
		maps.DeleteFunc(l.minutes, func(minute int64, _ *sums) bool { return minute < first })
		l.failures = slices.DeleteFunc(l.failures, func(f failure) bool { return minuteOf(f.at) < first })
		if len(l.minutes) == 0 {
			delete(h.owners, owner)
		}
	}
	maps.DeleteFunc(h.nodes, func(_ task.NodeID, r nodeRecord) bool { return r.minute < first })
}

func (h *History) count(t *task.Task) {
	last := minuteOf(t.FinishedAt)
	if last < h.first { // the log is being applied again after a restart
		return
	}
	for _, owner := range [...]string{AllOwners, t.Owner} {
		l := h.owners[owner]
		if l == nil {
			l = &ledger{minutes: make(map[int64]*sums)}
			h.owners[owner] = l
		}
		l.at(last).countEnd(t)
		spread(t, t.FinishedAt, l.at)
		if t.Failed() {
			l.failures = slices.Insert(l.failures[:min(len(l.failures), keptFailures-1)], 0, failure{t.ID, t.FinishedAt})
		}
	}
	h.countAttempts(t)
}

func (l *ledger) at(minute int64) *sums {
	s := l.minutes[minute]
	if s == nil {
		s = new(sums)
		l.minutes[minute] = s
	}
	return s
}

// Report is the last hour of one owner, or of all.
type Report struct {
	Minutes  []api.Period // the oldest first
	Hour     api.Period
	Failures []task.ID // the newest first; their tasks may have been deleted
}

// Report returns an owner's last hour. The history knows only finished tasks, so the caller passes the owner's running tasks, and Report
// adds the resources that they have reserved so far.
func (h *History) Report(owner string, running iter.Seq[*task.Task]) Report {
	now := h.now()
	first := minuteOf(now) - Minutes + 1
	var minutes [Minutes]sums
	for t := range running {
		spread(t, now, func(minute int64) *sums { return &minutes[minute-first] })
	}
	r := Report{Failures: h.addFinished(owner, now, &minutes)}
	var hour sums
	for i := range minutes {
		start := startOf(first + int64(i))
		r.Minutes = append(r.Minutes, minutes[i].period(start, min(time.Minute, now.Sub(start))))
		hour.add(&minutes[i])
	}
	r.Hour = hour.period(startOf(first), now.Sub(startOf(first)))
	return r
}

// addFinished adds an owner's sums to the minutes up to now, and returns the owner's last failures.
func (h *History) addFinished(owner string, now time.Time, minutes *[Minutes]sums) (failures []task.ID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.forgetOld(now)
	l := h.owners[owner]
	if l == nil {
		return nil
	}
	for i := range minutes {
		if s := l.minutes[h.first+int64(i)]; s != nil {
			minutes[i].add(s)
		}
	}
	for _, f := range l.failures {
		failures = append(failures, f.id)
	}
	return failures
}
