package scheduler

import (
	"context"
	"maps"
	"slices"

	"ecs/control/dispatch"
	"ecs/control/peer"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// maxImages limits the images in one answer. Those with prewarm requests are always
// included.
const maxImages = 1000

// Prewarm commits a request to keep warm containers of an image.
func (s *Scheduler) Prewarm(ctx context.Context, w state.Prewarm) error {
	d, err := s.peers.Commit(ctx, w, "request warm containers of "+w.Spec.Image)
	if err != nil {
		return err
	}
	s.log.Info("warm containers requested", "image", w.Spec.Image, "count", w.Count, "owner", w.Owner)
	return s.peers.Applied(ctx, d)
}

// WarmCapacity returns how many of the requested warm containers fit on the nodes.
func (s *Scheduler) WarmCapacity() dispatch.WarmCapacity {
	return dispatch.CapacityFor(s.peers.Snapshot())
}

// Images returns on how many nodes each image is. Only the leader knows that, so other
// nodes ask it.
func (s *Scheduler) Images(ctx context.Context, id task.NodeID) (api.ImageList, error) {
	var answer *ecsv1.ImagesAnswer
	var err error
	if s.peers.Leads() {
		answer, err = s.ImagesAsLeader(id)
	} else {
		answer, err = peer.AskLeader(ctx, s.peers, rpc.PeersClient.Images, &ecsv1.ImagesRequest{Node: string(id)}, "ask the leader for images")
	}
	found := api.ImageList{Images: []api.Image{}, More: answer.GetMore()}
	for _, c := range answer.GetImages() {
		found.Images = append(found.Images, api.Image{Image: c.GetImage(), Nodes: int(c.GetNodes()), Parked: int(c.GetParked())})
	}
	return found, err
}

// ImagesAsLeader counts the images of one node, or of all nodes if node is empty. It fails with
// peer.ErrNoLeader unless this node leads.
func (s *Scheduler) ImagesAsLeader(node task.NodeID) (*ecsv1.ImagesAnswer, error) {
	if !s.peers.Leads() {
		return nil, peer.ErrNoLeader
	}
	hints, sn := s.sessions.Hints(), s.peers.Snapshot()
	counts := map[string]*ecsv1.ImageCount{}
	count := func(image string) *ecsv1.ImageCount {
		if counts[image] == nil {
			counts[image] = &ecsv1.ImageCount{Image: image}
		}
		return counts[image]
	}
	for image, nodes := range hints.Images.Images(node) { // the order does not matter
		count(image).Nodes = uint32(nodes)
	}
	counted := map[uint64]bool{} // several owners may request the same containers
	for w := range sn.Prewarms() {
		_ = sn.Images().Resolve(w.Owner, &w.Spec) // no node has a stored image that was removed
		c, shape := count(w.Spec.Image), w.Spec.Shape().Hash()
		if counted[shape] {
			continue
		}
		counted[shape] = true
		if pinned := w.Spec.PinnedImage(); pinned != w.Spec.Image {
			c.Nodes = max(c.Nodes, counts[pinned].GetNodes())
			delete(counts, pinned)
		}
		for id, warm := range hints.Warm {
			if node == "" || id == node {
				c.Parked += uint32(warm[shape])
			}
		}
	}
	found := &ecsv1.ImagesAnswer{}
	for _, image := range slices.Sorted(maps.Keys(counts)) {
		if len(found.Images) >= maxImages && sn.PrewarmsOf(image) == nil {
			found.More = true
			continue
		}
		found.Images = append(found.Images, counts[image])
	}
	return found, nil
}
