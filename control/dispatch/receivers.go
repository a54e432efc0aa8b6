package dispatch

import (
	"cmp"
	"time"
)

// receiver is an agent that may copy an output.
type receiver struct {
	session  *session
	free     int64 // bytes, without those already assigned to it
	zoneLoad int64 // bytes assigned to its zone
	busy     int   // orders in progress
	failed   int   // failed orders for this output
}

// choose returns the index of the best receiver for an output, or -1 if all are busy. It
// prefers agents without a failed order for it, then agents with enough space, then the
// zone with the least load, then the most space.
func choose(of []receiver, size int64) int {
	best := -1
	for i, r := range of {
		if r.busy >= ordersPerAgent {
			continue
		}
		if best < 0 || better(r, of[best], size) {
			best = i
		}
	}
	return best
}

func better(a, b receiver, size int64) bool {
	if a.failed != b.failed {
		return a.failed < b.failed
	}
	if fits := a.free >= size; fits != (b.free >= size) {
		return fits // a full agent would have to delete older output
	}
	return cmp.Or(cmp.Compare(a.zoneLoad, b.zoneLoad), cmp.Compare(b.free, a.free), cmp.Compare(a.session.node, b.session.node)) < 0
}

// receiver returns the agent that should copy an output. If it returns none, wait says
// whether one may become available: some are busy, have to back off, or are disconnected
// with a valid lease.
func (h *handover) receiver(p *outputMove) (to *session, wait bool) {
	sn, now := h.cfg.Snapshot(), time.Now()
	zones := map[string]int64{}
	for id, bytes := range h.assignedBytes {
		if n := sn.Node(id); n != nil {
			zones[n.Zone] += bytes
		}
	}
	var able []receiver
	h.lead.mu.Lock()
	defer h.lead.mu.Unlock()
	for n := range sn.Nodes() {
		if n.ID == h.from.node || !n.AcceptsTasks() || n.OutputAddr == "" || h.orders[orderKey{n.ID, p.attemptID}] != nil {
			continue
		}
		other, pause := h.lead.mu.sessions[n.ID], h.backoffs[n.ID].until
		switch {
		case other == nil || other.epoch != n.Epoch:
			wait = true
		case !other.takesSpool:
			if said := other.opened.Add(readyWithin); now.Before(said) {
				wait = true
				h.reviewBy(said)
			}
		case h.full[spoolShare{n.ID, p.take.GetOwner()}].excludes(p.size, other.spoolFree):
		case now.Before(pause):
			wait = true
			h.reviewBy(pause)
		default:
			able = append(able, receiver{session: other, free: other.spoolFree - h.assignedBytes[n.ID],
				zoneLoad: zones[n.Zone], busy: h.ordersOf[n.ID], failed: p.failed[n.ID]})
		}
	}
	best := choose(able, p.size)
	if best < 0 {
		return nil, wait || len(able) > 0
	}
	return able[best].session, false
}

// sessionsChanged returns a channel that closes when another agent may be able to accept
// output.
func (t *leadership) sessionsChanged() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.changed
}

// setSpool records how much space an agent has for the output of others.
func (s *session) setSpool(free int64) {
	s.lead.mu.Lock()
	defer s.lead.mu.Unlock()
	if !s.takesSpool {
		s.lead.notifyLocked()
	}
	s.takesSpool, s.spoolFree = true, free
}
