package dispatch

import (
	"maps"
	"time"

	"ecs/control/inventory"
	"ecs/control/state"
	"ecs/internal/task"
)

// Hints is what the leader knows about nodes beyond the replicated state: which are
// connected, which images they have, and their warm containers. Placement may use it for
// better choices, but correctness must not depend on it.
type Hints struct {
	Connected map[task.NodeID]bool
	// Images is the same index for a whole term, and is always up to date.
	Images *inventory.Index
	// Warm is the number of warm containers by node and hash of their shape. WarmVersion
	// changes when they may have changed.
	Warm        map[task.NodeID]map[uint64]int
	WarmVersion uint64
	// Changed is closed when the hints may have changed, except for images and warm containers,
	// because no task waits for those.
	Changed <-chan struct{}
}

// Hints returns the current hints. They are empty while this node does not lead. The
// caller must not change the inner maps.
func (s *Server) Hints() Hints {
	s.mu.Lock()
	t, turned := s.mu.leadership, s.mu.changed
	s.mu.Unlock()
	if t == nil {
		return Hints{Changed: turned}
	}
	now := s.cfg.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	h := Hints{Connected: make(map[task.NodeID]bool, len(t.mu.sessions)),
		Images: t.images, WarmVersion: t.mu.warmVersion, Changed: t.mu.changed}
	for id, ses := range t.mu.sessions {
		if now-ses.lastHeartbeat <= silentAfter {
			h.Connected[id] = true
			if len(ses.warm) > 0 {
				if h.Warm == nil {
					h.Warm = make(map[task.NodeID]map[uint64]int)
				}
				h.Warm[id] = ses.warm
			}
		}
	}
	return h
}

// attemptTimes are the times of an attempt's steps on the leader. The task's durations
// (task.Timings) are made from them.
type attemptTimes struct{ chosen, committed, sent time.Time }

// Chosen records when nodes were chosen for attempts, before the placement is proposed.
func (s *Server) Chosen(attemptIDs []task.AttemptID, at time.Time) {
	s.withLeadership(func(t *leadership) {
		for _, attempt := range attemptIDs {
			t.mu.times[attempt] = &attemptTimes{chosen: at}
		}
	})
}

// Committed records when the placement was committed. The attempts may have ended by
// then.
func (s *Server) Committed(attemptIDs []task.AttemptID, at time.Time) {
	s.withLeadership(func(t *leadership) {
		for _, attempt := range attemptIDs {
			if m := t.mu.times[attempt]; m != nil {
				m.committed = at
			}
		}
	})
}

// Dropped removes the times of attempts whose placement was refused.
func (s *Server) Dropped(attemptIDs []task.AttemptID) {
	s.withLeadership(func(t *leadership) {
		for _, attempt := range attemptIDs {
			delete(t.mu.times, attempt)
		}
		t.mu.warmVersion++ // warm containers that were reserved for them are available again
	})
}

func (s *Server) withLeadership(do func(*leadership)) {
	s.mu.Lock()
	t := s.mu.leadership // nil while this node does not lead
	s.mu.Unlock()
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	do(t)
}

// assignmentSent records when an assignment was sent, and counts the warm container that
// it will use.
func (s *session) assignmentSent(attempt task.AttemptID, spec *task.Spec) {
	s.lead.mu.Lock()
	defer s.lead.mu.Unlock()
	if len(s.warm) > 0 {
		s.takeWarmLocked(spec.Shape().Hash())
	}
	if m := s.lead.mu.times[attempt]; m != nil {
		m.sent = time.Now()
	}
}

// fillTimings adds an attempt's times to its timings.
func (t *leadership) fillTimings(attempt task.AttemptID, b *task.Timings) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.mu.times[attempt]
	if m == nil {
		return
	}
	delete(t.mu.times, attempt)
	if m.committed.IsZero() || (!m.sent.IsZero() && m.sent.Before(m.committed)) {
		m.committed = m.sent // the assignment was sent before Committed was called
	}
	b.Placed = between(m.chosen, m.committed)
	b.Assigned = between(m.committed, m.sent)
}

// pruneTimesLocked removes the times of attempts that ended without a report.
func (t *leadership) pruneTimesLocked(sn *state.Snapshot) {
	if len(t.mu.times) < 10_000 {
		return
	}
	maps.DeleteFunc(t.mu.times, func(attempt task.AttemptID, m *attemptTimes) bool { return !m.committed.IsZero() && !live(sn, attempt) })
}

func between(from, to time.Time) time.Duration {
	if from.IsZero() || to.IsZero() {
		return 0
	}
	return max(0, to.Sub(from))
}
