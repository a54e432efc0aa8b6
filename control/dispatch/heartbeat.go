package dispatch

import (
	"errors"
	"maps"
	"time"

	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// silentAfter is how long a connected agent may send no heartbeat before the leader stops placing tasks on it. Tasks
// that already run on the agent are not affected by this limit. They continue until the agent's lease expires.
const silentAfter = 2500 * time.Millisecond

// receiveHeartbeat records what an agent's heartbeat reports. It also requests a check that this control node is still
// the leader, because the heartbeat is answered only after that check. receiveHeartbeat does not block.
func (s *session) receiveHeartbeat(h *ecsv1.Heartbeat) {
	if h.GetHasImages() {
		s.images.Replace(h.GetImages())
	}
	s.images.Change(h.GetImagesAdded(), h.GetImagesRemoved())
	if h.GetHasParked() {
		s.setWarm(h.GetParked())
	}
	if h.GetHasSpool() {
		s.setSpool(h.GetSpoolFree())
	}
	s.describer.report(h.GetUnfit())
	s.lead.checks.ask(s.beats, h.GetNumber())
}

// answerHeartbeat renews the agent's lease and responds to the agent's heartbeat. c is the result of checking that this
// control node is still the leader. Only one goroutine may send on the gRPC stream to the agent, so answerHeartbeat
// must be called from the goroutine that runs session.write.
func (s *session) answerHeartbeat(c check) error {
	if c.err != nil {
		return c.err
	}
	if !s.lead.renewLease(s.node, s.epoch) {
		return errors.Join(errLeaseOver, s.stream.Send(s.message(refused(true, "the lease has expired"))))
	}
	s.heartbeatAnswered()
	answer := &ecsv1.HeartbeatAnswer{
		Number:       c.number,
		Drain:        s.draining(),
		Wishes:       s.prewarmRequests(),
		QueuedOwners: queuedOwners(s.cfg.Snapshot(), s.node),
	}
	return s.stream.Send(s.message(&ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Heartbeat{Heartbeat: answer}}))
}

// heartbeatFirst sends the response to the agent's heartbeat if one is ready. Call it before sending other messages, so
// that the response does not wait behind them.
func (s *session) heartbeatFirst() error {
	select {
	case c := <-s.beats.checked:
		return s.answerHeartbeat(c)
	default:
		return nil
	}
}

// addSession makes s the node's current session, and ends the node's previous session if there is one.
func (s *session) addSession() {
	s.lead.mu.Lock()
	defer s.lead.mu.Unlock()
	if old := s.lead.mu.sessions[s.node]; old != nil {
		old.cancel(errReplaced)
	}
	s.lastHeartbeat = s.cfg.Now()
	s.lead.mu.sessions[s.node] = s
	// Replace the leader's list of the node's images by a new, empty one. This must happen under the lock, because two
	// sessions of a node may start at once. Otherwise the session that is ended could replace the list of the session
	// that survives.
	s.images = s.lead.images.Open(s.node)
	s.lead.notifyLocked()
}

func (s *session) removeSession() {
	close(s.done)
	s.images.Close()
	s.lead.mu.Lock()
	defer s.lead.mu.Unlock()
	if s.lead.mu.sessions[s.node] == s {
		delete(s.lead.mu.sessions, s.node)
		s.lead.notifyLocked()
	}
}

// sessionOf returns the session of an agent, or nil.
func (t *leadership) sessionOf(node task.NodeID) *session {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.sessions[node]
}

func (s *session) heartbeatAnswered() {
	s.lead.mu.Lock()
	defer s.lead.mu.Unlock()
	now := s.cfg.Now()
	if now-s.lastHeartbeat > silentAfter {
		s.lead.notifyLocked()
	}
	s.lastHeartbeat = now
}

// maxWarm limits how many shapes of warm containers the leader records for one agent. A container's shape is a hash of
// its settings.
const maxWarm = 256

func (s *session) setWarm(list []*ecsv1.Parked) {
	warm := make(map[uint64]int)
	for _, p := range list[:min(len(list), maxWarm)] {
		warm[p.GetShape()] = int(p.GetCount())
	}
	s.lead.mu.Lock()
	defer s.lead.mu.Unlock()
	if !maps.Equal(warm, s.warm) {
		s.warm = warm
		s.lead.mu.warmVersion++
	}
}

// takeWarmLocked records that a task will use one of the agent's warm containers. shape is the hash of that container's
// settings. The count s.warm[shape] is lowered right away, without waiting for the agent's next report.
func (s *session) takeWarmLocked(shape uint64) {
	if s.warm[shape] == 0 {
		return
	}
	warm := maps.Clone(s.warm) // The map is copied, because callers of Hints may still read the old map.
	warm[shape]--
	s.warm = warm
	s.lead.mu.warmVersion++
}

// draining reports whether the node is being drained, which means that it gets no new tasks.
func (s *session) draining() bool {
	n := s.cfg.Snapshot().Node(s.node)
	return n != nil && n.Drain
}

// endSession ends the session of a node that was declared lost. It also signals to task placement that the set of
// connected nodes may have changed.
func (t *leadership) endSession(node task.NodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.mu.sessions[node]; s != nil && t.mu.leases[node] != nil && t.mu.leases[node].expired {
		s.cancel(errLeaseOver)
	}
	t.notifyLocked()
}

func (t *leadership) notifyLocked() {
	close(t.mu.changed)
	t.mu.changed = make(chan struct{})
}
