package dispatch

import (
	"slices"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// sharesMaxAge is how long the distribution of prewarm requests to nodes is reused before
// it is computed again.
const sharesMaxAge = time.Second

// prewarmShares distributes the requested warm containers round-robin to the nodes that
// accept tasks. Each request continues after the node at which the previous one ended.
type prewarmShares struct {
	at       time.Time
	rank     map[task.NodeID]int // position of each node that accepts tasks
	start    []int               // for each request: the number of containers in those before it
	requests []state.Prewarm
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
	return s.lead.mu.shares.of(s.node)
}

func newPrewarmShares(sn *state.Snapshot, of []state.Prewarm) prewarmShares {
	sh := prewarmShares{rank: map[task.NodeID]int{}, requests: of}
	for n := range sn.Nodes() {
		if n.AcceptsTasks() {
			sh.rank[n.ID] = len(sh.rank)
		}
	}
	next := 0
	for _, w := range of {
		sh.start = append(sh.start, next)
		next += w.Count
	}
	return sh
}

// of returns the share of a node.
func (sh *prewarmShares) of(node task.NodeID) []state.Prewarm {
	rank, takes := sh.rank[node]
	if !takes {
		return nil
	}
	var mine []state.Prewarm
	n := len(sh.rank)
	for i, w := range sh.requests {
		share := w
		if share.Count = w.Count / n; (rank-sh.start[i]%n+n)%n < w.Count%n {
			share.Count++
		}
		if share.Count > 0 {
			mine = append(mine, share)
		}
	}
	return mine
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
	sh := newPrewarmShares(sn, slices.Collect(sn.Prewarms()))
	c := WarmCapacity{Nodes: len(sh.rank)}
	for _, w := range sh.requests {
		c.Requested += w.Count
	}
	for n := range sn.Nodes() {
		rank, takes := sh.rank[n.ID]
		if !takes {
			continue
		}
		share := (c.Requested + c.Nodes - 1 - rank) / c.Nodes // of all requests together, round-robin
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
