package scheduler

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"ecs/control/dispatch"
	"ecs/control/place"
	"ecs/control/place/failedstart"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// hintsMaxAge is how old the hints may be when a task is placed, unless an agent has connected
// since. Reading them costs time for every node.
const hintsMaxAge = 100 * time.Millisecond

// detourPause is how often tasks that are kept away from nodes with room are looked at while nothing changes.
const detourPause = 500 * time.Millisecond

// placer chooses nodes for tasks while this node leads. Submitted tasks are placed when
// their log entry is made, so that most tasks need two log entries instead of three.
// Tasks that can't be placed then wait for the scheduler. Both take into account
// decisions of the other that are not committed yet.
type placer struct {
	snapshot  func() *state.Snapshot
	readHints func() dispatch.Hints
	failures  *failedstart.Memory
	mu        struct {
		sync.Mutex
		planner *place.Planner
		hints   dispatch.Hints
		read    time.Time // when the hints were read
		// waiting is the number of submitted tasks that are not committed yet and that the
		// placer has not tried to place. Later tasks must not be placed before them.
		waiting int
		// hold is nil if the cluster was never recovered.
		hold *recoveryHold
	}
}

func newPlacer(snapshot func() *state.Snapshot, readHints func() dispatch.Hints, failures *failedstart.Memory) *placer {
	p := &placer{snapshot: snapshot, readHints: readHints, failures: failures}
	sn := snapshot()
	p.mu.hints, p.mu.read = readHints(), time.Now()
	p.mu.planner = place.NewPlanner(sn, placeHints(sn, p.mu.hints, failures))
	if sn.RecoveredAt() > 0 {
		p.mu.hold = &recoveryHold{snapshot: snapshot, began: time.Now()}
		p.mu.planner.HoldBack(p.mu.hold.mustWait)
	}
	return p
}

// updateLocked gives the planner the newest snapshot, and new hints if the present ones are
// older than hintsMaxAge. If changed is true, it also reads new hints when an agent has
// connected.
func (p *placer) updateLocked(changed bool) *state.Snapshot {
	sn := p.snapshot()
	p.mu.planner.Update(sn)
	p.mu.planner.SetTime(time.Now()) // after Update, because it looks for settled decisions in the snapshot
	if time.Since(p.mu.read) < hintsMaxAge && !(changed && wait.IsClosed(p.mu.hints.Changed)) {
		return sn
	}
	hints := p.readHints()
	switch {
	case hints.Changed != p.mu.hints.Changed || !maps.Equal(hints.Connected, p.mu.hints.Connected):
		p.mu.planner.SetHints(placeHints(sn, hints, p.failures))
	case hints.WarmVersion != p.mu.hints.WarmVersion:
		p.mu.planner.SetWarm(hints.Warm) // cheaper than SetHints
	}
	p.mu.hints, p.mu.read = hints, time.Now()
	return sn
}

// placements is the result of pending.
type placements struct {
	sn          *state.Snapshot
	decisions   []state.Decision
	changed     <-chan struct{} // closed when there are newer hints
	nextRelease time.Time       // when the next held-back task may be placed; zero: none is held back
	lost        []task.ID       // at-most-once tasks that may have run, and must not run again
	ends        []state.Expire  // these end the tasks that have waited too long for the source of their image
}

// pending places pending tasks, at most the given number.
func (p *placer) pending(most int) placements {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := placements{sn: p.updateLocked(true)}
	u := p.mu.hold
	if u != nil {
		u.reset()
	}
	l.decisions, l.changed = p.mu.planner.Place(most), p.mu.hints.Changed
	if u != nil {
		l.nextRelease, l.lost = u.next, u.lost
	}
	// ReviewOutages must run after Place, so that the last items of a batch still probe the source while the other
	// items are ended.
	ends, inOutage := place.ReviewOutages(p.mu.planner, most)
	l.ends = ends
	if inOutage || p.mu.planner.Detoured() {
		l.nextRelease = time.Now().Add(detourPause)
	}
	return l
}

// heldBack reports whether a pending task is held back after a recovery.
func (p *placer) heldBack(sn *state.Snapshot, t *task.Task) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.hold != nil && p.mu.hold.isHeldBack(sn, t)
}

// heldUntil is recoveryHold.heldUntil, and is safe for concurrent use.
func (p *placer) heldUntil(sn *state.Snapshot, t *task.Task) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.hold == nil {
		return time.Time{}
	}
	return p.mu.hold.heldUntil(sn, t)
}

// explainHold returns why a pending task waits if that depends on what only the placer knows: the
// task is held back after a recovery, or capacity is kept free for overdue tasks. Otherwise it returns "".
func (p *placer) explainHold(sn *state.Snapshot, id task.ID) string {
	p.mu.Lock()
	because := ""
	if t := sn.Task(id); p.mu.hold != nil && t != nil {
		because = p.mu.hold.explain(sn, t)
	}
	favours := p.mu.planner.Favours()
	p.mu.Unlock()
	if because == "" && len(favours.Overdue) > 0 {
		hints := placeHints(sn, p.readHints(), p.failures)
		hints.Favours = favours
		because, _ = place.Explain(sn, hints, id)
	}
	return because
}

// settle records that decisions were committed or have failed. waiting is the number that
// submissions returned with them.
func (p *placer) settle(decisions []state.Decision, waiting int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, d := range decisions {
		p.mu.planner.Settle(d.Task)
	}
	p.mu.waiting -= waiting
}

// submissions places the submitted tasks of a batch, and returns the decisions and the
// number of tasks for which it looked for no node.
func (p *placer) submissions(batch []state.Command) (placed []state.Decision, waiting int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var sn *state.Snapshot
	fresh := false // whether the hints are new
	for i, cmd := range batch {
		c, ok := cmd.(state.Submit)
		if !ok {
			continue
		}
		if sn == nil {
			sn = p.updateLocked(false)
		}
		if sn.Task(c.Task.ID) != nil || c.Task.Key != "" && sn.ByKey(c.Task.Owner, c.Task.Key) != nil {
			continue // a repeated request
		}
		if p.mu.planner.Served() && p.mu.waiting+waiting == 0 {
			d, ok := p.mu.planner.Submit(c.Task)
			if !ok && !fresh && !p.mu.planner.AtCeiling(c.Task) {
				fresh = true
				if wait.IsClosed(p.mu.hints.Changed) { // an agent may have connected
					sn = p.updateLocked(true)
					d, ok = p.mu.planner.Submit(c.Task)
				}
			}
			if ok {
				batch[i] = state.Submit{Task: c.Task, Node: d.Node, Epoch: d.Epoch, Quota: c.Quota}
				placed = append(placed, d)
			}
			continue
		}
		waiting++
	}
	p.mu.waiting += waiting
	return placed, waiting
}

// placeHints converts the hints of the sessions. Nodes that are not connected to this
// leader are avoided.
func placeHints(sn *state.Snapshot, h dispatch.Hints, failures *failedstart.Memory) place.Hints {
	avoid := make(map[task.NodeID]bool)
	for n := range sn.Nodes() {
		if !h.Connected[n.ID] {
			avoid[n.ID] = true
		}
	}
	return place.Hints{Images: h.Images, Avoid: avoid, Warm: h.Warm, Failures: failures, Now: time.Now()}
}

// recoveryHold holds back pending tasks after a recovery, because lost control nodes may
// have started them. Each is held back for its lease and the margin, counted from when
// this node began to lead. It must not be used concurrently.
type recoveryHold struct {
	snapshot func() *state.Snapshot
	began    time.Time
	next     time.Time // when the next held-back task may be placed
	lost     []task.ID // at-most-once tasks whose lease has passed; they must not run
}

// heldUntil returns the time until which a task is held back, or zero if it is not held back.
func (u *recoveryHold) heldUntil(sn *state.Snapshot, t *task.Task) time.Time {
	if !sn.Uncertain(t) || t.Saved != nil && sn.RecoveredLongAgo(time.Now()) {
		return time.Time{}
	}
	return u.began.Add(max(t.Spec.Lease, task.DefaultLease) + task.LeaseMargin)
}

// mustWait reports whether a task must not be placed now. An at-most-once task is never
// placed: after its lease it counts as lost.
func (u *recoveryHold) mustWait(t *task.Task) bool {
	until := u.heldUntil(u.snapshot(), t)
	switch {
	case until.IsZero():
		return false
	case time.Now().Before(until):
		if u.next.IsZero() || until.Before(u.next) {
			u.next = until
		}
		return true
	case t.RunsOnce():
		if len(u.lost) < maxPlaced {
			u.lost = append(u.lost, t.ID)
		}
		return true
	}
	return false
}

// reset begins a new pass over the pending tasks.
func (u *recoveryHold) reset() { u.next, u.lost = time.Time{}, nil }

// isHeldBack reports whether a task is held back now.
func (u *recoveryHold) isHeldBack(sn *state.Snapshot, t *task.Task) bool {
	until := u.heldUntil(sn, t)
	return !until.IsZero() && (t.RunsOnce() || time.Now().Before(until))
}

// explain returns why a task is held back, or "".
func (u *recoveryHold) explain(sn *state.Snapshot, t *task.Task) string {
	if !u.isHeldBack(sn, t) {
		return ""
	}
	what := "it waits until its lease ends"
	if t.RunsOnce() {
		what = "it ends as node_lost with its lease"
	}
	if t.Recovery == task.RecoverySought {
		what = "unless an agent comes back with it, " + what
	}
	return fmt.Sprintf("the cluster was recovered, and control nodes that were lost may have started the task: %s, at %s",
		what, u.heldUntil(sn, t).UTC().Format("2006-01-02T15:04:05Z07:00"))
}
