package session

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"ecs/agent/health"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

func numbered(from, to int) (refs []string) {
	for i := from; i < to; i++ {
		refs = append(refs, fmt.Sprintf("name%05d", i))
	}
	return refs
}

func TestAListThatChangesWhileItIsSentArrivesInSmallParts(t *testing.T) {
	r, leader := imageReport{asChanges: true}, map[string]bool{}
	beat := func(now health.State) int {
		var h ecsv1.Heartbeat
		r.fill(&h, now)
		for _, ref := range h.ImagesRemoved {
			delete(leader, ref)
		}
		for _, ref := range h.ImagesAdded {
			leader[ref] = true
		}
		return len(h.Images) + len(h.ImagesAdded) + len(h.ImagesRemoved)
	}
	lists := [][]string{numbered(0, 5000), numbered(700, 2000), numbered(701, 2001)}
	for i, sizes := range [][]int{{512, 512}, {512, 512, 512, 140, 0}, {2, 0}} {
		for _, want := range sizes {
			if got := beat(health.State{Images: lists[i], Version: i + 1}); got != want {
				t.Fatalf("list %d: got %d references in a heartbeat, want %d", i, got, want)
			}
		}
	}
	if got := slices.Sorted(maps.Keys(leader)); !slices.Equal(got, lists[2]) {
		t.Errorf("got %d images on the leader, want the %d of the last list", len(got), len(lists[2]))
	}
}

// Such a leader would show the ids of layers in its list of images.
func TestALeaderOfAnEarlierReleaseGetsAShortListWithoutLayers(t *testing.T) {
	var h ecsv1.Heartbeat
	new(imageReport).fill(&h, health.State{Images: append([]string{task.StoredLayerRef("ann", "id")}, numbered(0, 5000)...), Version: 1})
	if !h.HasImages || !slices.Equal(h.Images, numbered(0, 512)) {
		t.Errorf("got %d references, want the first 512 names", len(h.Images))
	}
}
