package failedstart

import (
	"fmt"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
)

// MaxWaiting limits how many tasks of one owner are looked at during an outage. The others wait behind them.
const MaxWaiting = 10_000

// Review returns the tasks that have waited too long since their source failed, by the value of state.Expire.Outage with
// which they end. It also reports whether any task waits for an outage. While one does, the caller must call Review about
// every second.
func (v *View) Review() (overdue map[string][]task.ID, waiting bool) {
	overdue = make(map[string][]task.ID)
	for _, owner := range v.Memory.failingOwners(v.Now) {
		t := v.Snapshot.First(owner)
		for seen := 0; t != nil && seen < MaxWaiting; seen++ {
			w, waits := v.WaitOf(t)
			waiting = waiting || waits
			switch {
			case waits && v.Now.Before(w.Until):
				v.Memory.noteWaiting(t, v.Now)
			case w.Shared && w.certain:
				reason := fmt.Sprintf("%s (ECS has kept trying for %v)", w.Reason, waitLimit(t, Outage))
				overdue[reason] = append(overdue[reason], t.ID)
			case v.probesPastQueueTimeout(t):
				overdue[""] = append(overdue[""], t.ID)
			}
			t = v.Snapshot.PendingBySeq(v.Snapshot.NextSeq(t))
		}
	}
	return overdue, waiting
}

// probesPastQueueTimeout reports whether a task has waited for capacity on working nodes for its whole queue timeout,
// while it probed a broken one. The usual check misses that, because it counts from the end of the last attempt.
func (v *View) probesPastQueueTimeout(t *task.Task) bool {
	attempts := t.PassedOn()
	if len(attempts) < usualTries || !SourceFailedLast(t) || t.Moving() {
		return false
	}
	return v.Now.Sub(attempts[0].EndedAt) >= waitLimit(t, NodeFault) && !v.SuspendsQueueTimeout(t)
}

// SuspendsQueueTimeout reports whether a pending task must not end at its queue timeout, because it waits for an outage
// or did so a short time ago. The timeout thus begins again when the outage ends, except for a task of API v1.
func (v *View) SuspendsQueueTimeout(t *task.Task) bool {
	w, waits := v.WaitOf(t)
	timeout := t.Spec.Timeouts.Queue
	switch {
	case t.API == task.V1:
		// If the wait is about to end anyway, Review gives the better reason.
		return w.Shared && w.certain && w.Until.Before(state.QueuedSince(t).Add(timeout+time.Second))
	case waits && v.Now.Before(w.Until):
		return true
	}
	return within(v.Now, v.Memory.waitedAt(t), max(timeout, shortestPause))
}
