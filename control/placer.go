package control

import (
	"maps"
	"sync"
	"time"

	"ecs/control/dispatch"
	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/task"
)

// hintsMaxAge is how old the hints may be when a task is placed, unless an agent has connected
// since. Reading them costs time for every node.
const hintsMaxAge = 100 * time.Millisecond

// placer chooses nodes for tasks while this node leads. Submitted tasks are placed when
// their log entry is made, so that most tasks need two log entries instead of three.
// Tasks that can't be placed then wait for the scheduler. Both take into account
// decisions of the other that are not committed yet.
type placer struct {
	s  *Server
	mu struct {
		sync.Mutex
		planner *place.Planner
		hints   dispatch.Hints
		read    time.Time // when the hints were read
		// waiting is the number of submitted tasks that are not committed yet, and for which
		// no node was looked for. Later tasks must not be placed before them.
		waiting int
		// uncertain is nil if the cluster was never recovered.
		uncertain *uncertain
	}
}

func newPlacer(s *Server) *placer {
	p := &placer{s: s}
	sn := s.store.Snapshot()
	p.mu.hints, p.mu.read = s.sessions.Hints(), time.Now()
	p.mu.planner = place.NewPlanner(sn, placeHints(sn, p.mu.hints))
	if sn.RecoveredAt() > 0 {
		p.mu.uncertain = &uncertain{store: s.store, began: time.Now()}
		p.mu.planner.HoldBack(p.mu.uncertain.mustWait)
	}
	return p
}

// updateLocked gives the planner the newest snapshot, and new hints if the present ones are
// older than hintsMaxAge. With changed it also does if an agent has connected or has new images.
func (p *placer) updateLocked(changed bool) *state.Snapshot {
	sn := p.s.store.Snapshot()
	p.mu.planner.Update(sn)
	if time.Since(p.mu.read) < hintsMaxAge && !(changed && isClosed(p.mu.hints.Changed)) {
		return sn
	}
	hints := p.s.sessions.Hints()
	switch {
	case hints.Changed != p.mu.hints.Changed || !maps.Equal(hints.Connected, p.mu.hints.Connected):
		p.mu.planner.SetHints(placeHints(sn, hints))
	case hints.WarmVersion != p.mu.hints.WarmVersion:
		p.mu.planner.SetWarm(hints.Warm) // cheaper than SetHints
	}
	p.mu.hints, p.mu.read = hints, time.Now()
	return sn
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// placements is the result of pending.
type placements struct {
	sn          *state.Snapshot
	decisions   []state.Decision
	changed     <-chan struct{} // closed when there are newer hints
	nextRelease time.Time       // when the next held-back task may be placed; zero: none is held back
	lost        []task.ID       // at-most-once tasks that may have run, and must not run again
}

// pending places pending tasks, at most the given number.
func (p *placer) pending(most int) placements {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := placements{sn: p.updateLocked(true)}
	u := p.mu.uncertain
	if u != nil {
		u.reset()
	}
	l.decisions, l.changed = p.mu.planner.Place(most), p.mu.hints.Changed
	if u != nil {
		l.nextRelease, l.lost = u.next, u.lost
	}
	return l
}

// heldBack reports whether a pending task is held back after a recovery.
func (p *placer) heldBack(sn *state.Snapshot, t *task.Task) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.uncertain != nil && p.mu.uncertain.isHeldBack(sn, t)
}

// explainHold returns why a pending task waits if that depends on what only the placer knows: the
// task is held back after a recovery, or room is kept free for overdue tasks. Otherwise it returns "".
func (p *placer) explainHold(sn *state.Snapshot, id task.ID) string {
	p.mu.Lock()
	because := ""
	if t := sn.Task(id); p.mu.uncertain != nil && t != nil {
		because = p.mu.uncertain.explain(sn, t)
	}
	favours := p.mu.planner.Favours()
	p.mu.Unlock()
	if because == "" && len(favours.Overdue) > 0 {
		hints := placeHints(sn, p.s.sessions.Hints())
		hints.Favours = favours
		because, _ = place.Explain(sn, hints, id)
	}
	return because
}

// settle reports that decisions were committed or have failed.
func (p *placer) settle(decisions []state.Decision, waiting int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, d := range decisions {
		p.mu.planner.Settle(d.Task)
	}
	p.mu.waiting -= waiting
}

// compose places the submitted tasks of a log entry that is about to be proposed; see
// replica.Config. They wait while there may be a waiting task that fits on a node.
func (s *Server) compose(batch []state.Command) (settled func([]state.Outcome)) {
	p := s.placing.Load()
	if p == nil {
		return func([]state.Outcome) {}
	}
	chosen := time.Now()
	placed, waiting := p.submissions(batch)
	if len(placed) == 0 && waiting == 0 {
		return func([]state.Outcome) {}
	}
	s.sessions.Chosen(attemptIDsOf(placed), chosen)
	return func(outcomes []state.Outcome) {
		p.settle(placed, waiting)
		s.recordPlacements(placed, outcomes)
	}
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
				if isClosed(p.mu.hints.Changed) { // an agent may have connected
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

// recordPlacements records the outcomes of the decisions for submitted tasks.
func (s *Server) recordPlacements(placed []state.Decision, outcomes []state.Outcome) {
	attemptIDs := attemptIDsOf(placed)
	accepted := make([]task.ID, 0, len(placed))
	for _, out := range outcomes {
		if out.Task != nil && !out.Existed && out.Task.State == task.Assigned {
			accepted = append(accepted, out.Task.ID)
		}
	}
	s.sessions.Committed(attemptIDs, time.Now())
	if len(accepted) < len(attemptIDs) {
		s.sessions.Dropped(refusedAttemptIDs(attemptIDs, accepted))
	}
	s.cfg.Metrics.IncrCounter([]string{"scheduler", "placed"}, float32(len(accepted)))
}

func attemptIDsOf(decisions []state.Decision) []task.AttemptID {
	attemptIDs := make([]task.AttemptID, len(decisions))
	for i, d := range decisions {
		attemptIDs[i] = task.AttemptID{Task: d.Task, Attempt: d.Attempt, Epoch: d.Epoch}
	}
	return attemptIDs
}

// placeHints converts the hints of the sessions. Nodes that are not connected to this
// leader are avoided.
func placeHints(sn *state.Snapshot, h dispatch.Hints) place.Hints {
	avoid := make(map[task.NodeID]bool)
	for n := range sn.Nodes() {
		if !h.Connected[n.ID] {
			avoid[n.ID] = true
		}
	}
	return place.Hints{Images: h.Images, Avoid: avoid, Warm: h.Warm}
}
