package dispatch

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// silentAfter is how long a connected agent may be silent before no more tasks are placed
// on it. Its running tasks are not affected: only the lease decides about them.
const silentAfter = 2500 * time.Millisecond

// heartbeat is a heartbeat and when it was received.
type heartbeat struct {
	*ecsv1.Heartbeat
	receivedAt time.Time
}

// receiveHeartbeat passes the newest heartbeat to answerHeartbeats without waiting for
// it.
func (s *session) receiveHeartbeat(h *ecsv1.Heartbeat) {
	if h.GetHasImages() {
		s.setImages(h.GetImages())
	}
	if h.GetHasParked() {
		s.setWarm(h.GetParked())
	}
	if h.GetHasSpool() {
		s.setSpool(h.GetSpoolFree())
	}
	now := heartbeat{h, time.Now()}
	for {
		select {
		case s.beats <- now:
			return
		default:
		}
		select {
		case <-s.beats:
		default:
		}
	}
}

// answerHeartbeats answers heartbeats after a leadership check that began after their
// arrival.
func (s *session) answerHeartbeats(ctx context.Context) error {
	var next heartbeat // arrived too late for the previous check
	for {
		h := next
		next = heartbeat{}
		if h.Heartbeat == nil {
			select {
			case h = <-s.beats:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		began, err := s.checks.leading(ctx)
		if err != nil {
			return err
		}
		// The check is also valid for a newer heartbeat that arrived before it began.
		select {
		case newer := <-s.beats:
			if newer.receivedAt.Before(began) {
				h = newer
			} else {
				next = newer
			}
		default:
		}
		if !s.renewLease(s.node, s.epoch) {
			// The session ends after this message was sent.
			return s.send(ctx, refused(true, "the lease has expired"))
		}
		if err := s.send(ctx, &ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Heartbeat{
			Heartbeat: &ecsv1.HeartbeatAnswer{Number: h.GetNumber(), Drain: s.draining(), Wishes: s.prewarmRequests()}}}); err != nil {
			return err
		}
		s.heartbeatAnswered()
		if err := errors.Join(s.commitFitness(ctx, h.GetUnfit()), s.describe(ctx)); err != nil {
			return err
		}
	}
}

// commitFitness commits whether the agent can take tasks, if its report on that has changed.
func (s *session) commitFitness(ctx context.Context, unfit string) error {
	if unfit == s.unfit {
		return nil
	}
	if _, err := s.cfg.Log.Propose(ctx, state.SetNode{Node: s.node, Unfit: &unfit, Epoch: s.epoch}); err != nil {
		return err
	}
	s.unfit = unfit
	s.cfg.Logger.Info("node fitness changed", "node", s.node, "unfit", unfit)
	return nil
}

// addSession makes this the node's session and ends an older one.
func (s *session) addSession() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.mu.sessions[s.node]; old != nil {
		old.cancel(errReplaced)
	}
	s.lastHeartbeat = s.cfg.Now()
	s.mu.sessions[s.node] = s
	s.notifyLocked()
}

func (s *session) removeSession() {
	close(s.done)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.sessions[s.node] == s {
		delete(s.mu.sessions, s.node)
		s.notifyLocked()
	}
}

func (s *session) heartbeatAnswered() {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.cfg.Now()
	if now-s.lastHeartbeat > silentAfter {
		s.notifyLocked()
	}
	s.lastHeartbeat = now
}

func (s *session) setImages(images []string) {
	set := make(map[string]bool, len(images))
	for _, ref := range images {
		set[ref] = true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.images = set
	s.notifyLocked()
}

// maxWarm limits the shapes of warm containers that are stored for one agent.
const maxWarm = 256

func (s *session) setWarm(list []*ecsv1.Parked) {
	warm := make(map[uint64]int)
	for _, p := range list[:min(len(list), maxWarm)] {
		warm[p.GetShape()] = int(p.GetCount())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !maps.Equal(warm, s.warm) {
		s.warm = warm
		s.mu.warmVersion++
	}
}

// takeWarmLocked counts a warm container as used before the agent reports it.
func (s *session) takeWarmLocked(shape uint64) {
	if s.warm[shape] == 0 {
		return
	}
	warm := maps.Clone(s.warm) // Hints returns the old map
	warm[shape]--
	s.warm = warm
	s.mu.warmVersion++
}

// draining reports whether no tasks are to be placed on the node.
func (s *session) draining() bool {
	n := s.cfg.Snapshot().Node(s.node)
	return n != nil && n.Drain
}

// endSession ends the session of a node that was declared lost, and announces that the hints
// may have changed.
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

// describe commits what has changed about an agent that has resumed its registration, such as its
// labels or capacity after a restart. If the log version in use does not allow that yet, a later call does it.
func (s *session) describe(ctx context.Context) error {
	sn, now := s.cfg.Snapshot(), s.description
	if now == nil || sn.LogVersion() < state.LogVersionLabels {
		return nil
	}
	n, withCapacity := sn.Node(s.node), sn.LogVersion() >= state.LogVersionCapacity
	if withCapacity {
		s.description = nil
	}
	if n == nil || maps.Equal(n.Attributes, now.Attributes) && n.Version == now.Version && n.Engine == now.Engine &&
		(!withCapacity || n.Capacity == now.Capacity) {
		return nil
	}
	if _, err := s.cfg.Log.Propose(ctx, state.SetNode{Node: s.node, Epoch: s.epoch, Description: now}); err != nil {
		return fmt.Errorf("update the description of node %s: %w", s.node, err)
	}
	return nil
}
