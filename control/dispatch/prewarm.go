package dispatch

import (
	"slices"
	"time"

	"ecs/control/state"
	"ecs/control/state/restrict"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// sharesMaxAge is how long the distribution of prewarm requests to nodes is reused before
// it is computed again.
const sharesMaxAge = time.Second

// prewarmShares distributes the requested warm containers round-robin to the nodes that
// accept tasks. Each request continues after the node at which the previous one ended.
type prewarmShares struct {
	at    time.Time
	nodes []*task.Node // those that accept tasks
	of    map[task.NodeID][]state.Prewarm
}

// prewarmRequests returns this node's share of all prewarm requests, with what it needs to get their images. A request
// for a stored image follows its name from push to push, and has no effect while the name does not exist.
func (s *session) prewarmRequests() (requests []*ecsv1.Wish) {
	sn := s.cfg.Snapshot()
	for _, w := range s.prewarmShare(sn) {
		if sn.Images().Resolve(w.Owner, &w.Spec) != nil || !runsImage(sn.Node(s.node), w.Spec.Stored) {
			continue
		}
		w.Spec = state.Isolated(w.Spec, sn.CeilingsOf(w.Owner))
		if n := sn.Node(s.node); w.Spec.Isolation != "" && (n == nil || n.Attributes[task.AttributeGVisor] != "true") {
			continue
		}
		m := state.FromPrewarm(w)
		m.ImageKey, m.Login = string(sn.Images().Key(w.Owner, w.Spec.Stored.Digest)), s.withLogin(sn, nil, w.Owner, w.Spec.Image)
		if m.Login != nil && sn.KeyIsRevoked(w.Task()) {
			continue
		}
		requests = append(requests, m)
	}
	return requests
}

func runsImage(n *task.Node, image task.StoredImage) bool {
	if image.NeedsHoles && (n == nil || n.Attributes[task.AttributeHoles] != "true") {
		return false
	}
	return image.Digest == "" || n != nil && n.Attributes[task.AttributeStoredImages(image.Platform)] == "true"
}

func (s *session) prewarmShare(sn *state.Snapshot) []state.Prewarm {
	of := slices.Collect(sn.Prewarms())
	if len(of) == 0 {
		return nil
	}
	s.lead.mu.Lock()
	defer s.lead.mu.Unlock()
	if now := time.Now(); now.Sub(s.lead.mu.shares.at) >= sharesMaxAge {
		s.lead.mu.shares = newPrewarmShares(sn, of)
		s.lead.mu.shares.at = now
	}
	return s.lead.mu.shares.of[s.node]
}

func newPrewarmShares(sn *state.Snapshot, requests []state.Prewarm) prewarmShares {
	sh := prewarmShares{of: make(map[task.NodeID][]state.Prewarm)}
	for n := range sn.Nodes() {
		if n.AcceptsTasks() {
			sh.nodes = append(sh.nodes, n)
		}
	}
	next := 0
	for _, w := range requests {
		nodes := usefulFor(sn, w, sh.nodes)
		for i := range min(w.Count, len(nodes)) {
			share, id := w, nodes[(next+i)%len(nodes)].ID
			share.Count = (w.Count + len(nodes) - 1 - i) / len(nodes)
			sh.of[id] = append(sh.of[id], share)
		}
		next += w.Count
	}
	return sh
}

// usefulFor leaves out the nodes that would get no task for a request's containers because pools differ.
func usefulFor(sn *state.Snapshot, w state.Prewarm, nodes []*task.Node) []*task.Node {
	pools := sn.Pools()
	if len(pools) == 0 || sn.Images().Resolve(w.Owner, &w.Spec) != nil {
		return nodes
	}
	exempt := restrict.Exemptions(pools, &task.Task{Owner: w.Owner, Spec: state.Isolated(w.Spec, sn.CeilingsOf(w.Owner))})
	return slices.DeleteFunc(slices.Clone(nodes), func(n *task.Node) bool {
		return restrict.Of(pools, n)&^exempt != 0 || !n.LargeEnough(w.Spec.Resources) || !runsImage(n, w.Spec.Stored)
	})
}

// WarmCapacity compares the prewarm requests with the capacity of the nodes that accept tasks.
type WarmCapacity struct {
	Nodes     int // nodes that accept tasks
	Off       int // how many of them have warm containers disabled
	Requested int // requested containers
	Fits      int // how many of them fit; fewer do if agents also keep containers for recent tasks
}

// CapacityFor computes the WarmCapacity. A node that does not report its limit of warm containers
// counts as having capacity for its share.
func CapacityFor(sn *state.Snapshot) WarmCapacity {
	requests := slices.Collect(sn.Prewarms())
	sh := newPrewarmShares(sn, requests)
	c := WarmCapacity{Nodes: len(sh.nodes)}
	for _, w := range requests {
		c.Requested += w.Count
	}
	for _, n := range sh.nodes {
		share := 0
		for _, w := range sh.of[n.ID] {
			share += w.Count
		}
		if slots, known := n.WarmSlots(); known {
			share = min(share, slots)
			if slots == 0 {
				c.Off++
			}
		}
		c.Fits += share
	}
	return c
}
