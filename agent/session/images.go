package session

import (
	"slices"

	"ecs/agent/health"
	ecsv1 "ecs/proto/ecs/v1"
)

// imagesPerBeat limits the references in one heartbeat. After an election all agents report at once, and their leases
// depend on quick answers.
const imagesPerBeat = 512

// imageReport tells the leader of one session which images and stored layers the node has.
type imageReport struct {
	asChanges bool     // false for a leader of an earlier release, which takes only a whole list of names
	told      []string // what the leader knows, sorted
	version   int      // of the last health.State that was sent completely
}

// fill adds to a heartbeat what the leader does not know yet, or the next part of that.
func (r *imageReport) fill(h *ecsv1.Heartbeat, now health.State) {
	if now.Version == r.version {
		return
	}
	if !r.asChanges {
		names := now.ImageNames()
		h.HasImages, h.Images, r.version = true, names[:min(len(names), imagesPerBeat)], now.Version
		return
	}
	// Removals go first, so that the leader's list never exceeds task.MaxHoldings.
	h.ImagesRemoved = difference(r.told, now.Images, imagesPerBeat)
	h.ImagesAdded = difference(now.Images, r.told, imagesPerBeat-len(h.ImagesRemoved))
	if len(h.ImagesRemoved)+len(h.ImagesAdded) < imagesPerBeat {
		r.told, r.version = now.Images, now.Version
		return
	}
	r.told = append(difference(r.told, h.ImagesRemoved, len(r.told)), h.ImagesAdded...)
	slices.Sort(r.told)
}

// difference returns the first elements of a that the sorted list b lacks, at most limit.
func difference(a, b []string, limit int) (only []string) {
	for _, ref := range a {
		if len(only) == limit {
			break
		}
		if _, found := slices.BinarySearch(b, ref); !found {
			only = append(only, ref)
		}
	}
	return only
}
