package images

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"sync"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/objectstore"
	"ecs/internal/shares"
	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// DefaultUnaskedBytes is the default size of an UnaskedRoom.
	DefaultUnaskedBytes = 100 << 30
	// littleRoom is the size in bytes below which the room of an owner may not even hold the image of a sandbox.
	littleRoom = 256 << 20
)

// UnaskedRoom limits the bytes of the sandboxes that are paused by default, which no quota counts. All owners share it
// by the rule of package shares, and none gets more than its quota on stored bytes. Only the leader makes such pauses,
// so it knows all uploads in progress. The methods are safe for concurrent use.
type UnaskedRoom struct {
	State interface{ Snapshot() *state.Snapshot }
	// Limit returns the size of the room, or 0 for the default.
	Limit func() int64
	// Space returns the space of the object store. It may be nil.
	Space func() objectstore.Space

	mu           sync.Mutex
	uploading    map[string]int64 // bytes by owner
	allUploading int64
}

// Unasked returns a Committer whose blobs take from a room, and not from their owner's quota.
func (c *Committer) Unasked(room *UnaskedRoom) *Committer {
	blobs := *c.Images.blobs
	blobs.unasked = room
	service := *c.Images
	service.blobs = &blobs
	return &Committer{Images: &service, Agents: c.Agents}
}

// Check returns an error if an owner has no room left.
func (r *UnaskedRoom) Check(owner string) error {
	if left, _ := r.measure(owner, 0, 0); left <= 0 {
		return r.refusal(owner)
	}
	return nil
}

// IsLow reports whether an owner has so little room left that its next sandbox may well not fit.
func (r *UnaskedRoom) IsLow(owner string) bool {
	left, most := r.measure(owner, 0, 0)
	return left < max(littleRoom, most/4)
}

// Size returns how many bytes the room holds.
func (r *UnaskedRoom) Size() int64 {
	_, all := r.State.Snapshot().Images().UnaskedBytes("")
	return r.size(all)
}

// measure returns how many more bytes an owner may store, and how many it could store in an empty room. The other
// arguments are the bytes of the uploads in progress.
func (r *UnaskedRoom) measure(owner string, ownUploads, allUploads int64) (left, most int64) {
	sn := r.State.Snapshot()
	own, all := sn.Images().UnaskedBytes(owner)
	size := r.size(all)
	own += ownUploads
	left, most = shares.Room(size, withinShares(size, all, sn.Images())+allUploads, own), shares.Room(size, 0, 0)
	if quota := sn.CeilingsOf(owner); quota != nil && quota.Stored > 0 {
		left, most = min(left, quota.Stored-own), min(most, quota.Stored)
	}
	return left, most
}

// withinShares returns how much of a room counts as taken, if its owners have all bytes together. Layers also enter the
// room without an upload, when the last periodic save or name that has them goes. So each owner counts with at most half
// of what the larger ones leave, which is all that uploads could have given it. No few owners can thus take everything.
func withinShares(size, all int64, images state.Images) (taken int64) {
	if all <= shares.Room(size, 0, 0) {
		return all
	}
	largestFirst := func(a, b state.Stored) int { return cmp.Compare(b.Bytes, a.Bytes) }
	for _, owner := range slices.SortedFunc(images.UnaskedByOwner(), largestFirst) {
		taken += min(owner.Bytes, shares.Room(size, taken, 0))
	}
	return taken
}

// size returns the size of the room, of which used bytes are taken. In a directory, it is at most a third of the space
// that other data leaves free.
func (r *UnaskedRoom) size(used int64) int64 {
	size := cmp.Or(r.Limit(), DefaultUnaskedBytes)
	if r.Space == nil {
		return size
	}
	switch space := r.Space(); {
	case space.LowOnInodes():
		return 0
	case space.Bytes > 0:
		free := int64(space.FreeBytes)
		return min(size, (free+min(used, free/2))/3) // What exceeds the room counts as other data.
	}
	return size
}

func (r *UnaskedRoom) refusal(owner string) error {
	_, most := r.measure(owner, 0, 0)
	return &task.Error{Code: task.CodeForbidden, Message: fmt.Sprintf(
		"its files do not fit into what is left of the %s for the sandboxes of %s that are paused by default; "+
			"`ecsctl pause` does not use that room, and `ecsctl kill` of a paused sandbox frees some "+
			"(the limits are the setting max_default_pauses, the quota on stored bytes and the store's free space)",
		api.Size(most).Rounded(), access.OwnerText(owner))}
}

// take counts more bytes of an upload, and reports whether they fit.
func (r *UnaskedRoom) take(owner string, bytes int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if left, _ := r.measure(owner, r.uploading[owner], r.allUploading); bytes > left {
		return false
	}
	r.count(owner, bytes)
	return true
}

// count changes the bytes of the uploads in progress. r.mu must be held.
func (r *UnaskedRoom) count(owner string, more int64) {
	if r.uploading == nil {
		r.uploading = make(map[string]int64)
	}
	r.allUploading += more
	if r.uploading[owner] += more; r.uploading[owner] == 0 {
		delete(r.uploading, owner)
	}
}

// unaskedWriter is the writer of one upload. It fails as soon as the upload does not fit into the room.
type unaskedWriter struct {
	to    io.Writer
	room  *UnaskedRoom
	owner string
	taken int64
}

func (w *unaskedWriter) Write(p []byte) (int, error) {
	if !w.room.take(w.owner, int64(len(p))) {
		w.release() // at once, so that the concurrent uploads do not fail too
		return 0, w.room.refusal(w.owner)
	}
	w.taken += int64(len(p))
	return w.to.Write(p)
}

// release gives back what the upload has taken. The state counts a blob once it is complete.
func (w *unaskedWriter) release() {
	w.room.mu.Lock()
	defer w.room.mu.Unlock()
	w.room.count(w.owner, -w.taken)
	w.taken = 0
}
