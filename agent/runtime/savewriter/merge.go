package savewriter

import (
	"ecs/internal/tarfile/sparse"
	"ecs/proto/api"
)

const (
	// Each save of a container's changed files adds a layer to the saved image. Once earlier saves have added
	// manyLayers layers, a save also merges layers of similar size.
	manyLayers = 8
	// maxLayers is the maximum number of layers that the saves of one container may add to its image.
	maxLayers = 16
	// entryBytes is roughly how many bytes the header of one tar entry takes in the object store.
	entryBytes = 64
	// layerBytes is roughly how many bytes a layer without any entries takes in the object store.
	layerBytes = 512
)

func (r record) weight() int64 { return r.Size + entryBytes }

// usage describes the image layers that earlier saves of a container have written. For each layer, it says how many
// bytes are still needed (live), and how many belong to files that have since been replaced or deleted (dead).
type usage struct {
	live, dead []int64
	// added is the size in bytes of the files that have changed since the last save. They go into a new layer.
	added int64
	// onDisk is an upper bound for the disk space, in bytes, that a new layer with only the changes since the last save
	// will take when it is unpacked.
	onDisk int64
	// fixed is how many of the oldest layers must not be merged into the new layer. Merging a layer stores a second
	// copy of its files, and copies of these layers would exceed the owner's storage quota.
	fixed int
}

// usageOf computes how much is still needed of each image layer that earlier saves of a container have written. "last"
// lists the files in those layers, "now" lists the container's current files, and d holds the differences. quota is the
// maximum size in bytes of a layer that results from a merge, or 0 for no limit.
func usageOf(last index, now listing, d delta, quota int64) usage {
	u := usage{live: make([]int64, len(last.Weights))}
	var holes int64
	for path, r := range now.Files {
		if _, changed := d[path]; changed {
			u.added += r.weight()
			holes = sparse.AddHoles(holes, r.holes)
		} else {
			u.live[last.Listing.Files[path].Layer] += r.weight()
		}
	}
	for i, all := range last.Weights {
		u.dead = append(u.dead, all-u.live[i])
	}
	u.onDisk = u.added + 2*minEntrySize*int64(len(d))
	// Holes count towards an image's size in a cluster that cannot keep them, so they may require a merge. Holes beyond
	// the limit are ignored, because no merge could make them fit there.
	if holes < api.MaxImageBytes {
		u.onDisk += holes
	}
	written := u.added
	for i := len(u.live) - 1; quota > 0 && i >= 0 && u.fixed == 0; i-- {
		written += u.live[i]
		if written > quota {
			u.fixed = min(i+1, maxLayers-1)
		}
	}
	return u
}

// wastes reports whether the layers of a saved container would waste too much space if the next save kept the oldest
// `kept` layers and merged the rest. Too much means more than half the size of the files that are still needed.
//
// Waste consists of replaced or deleted files (u.dead) and the overhead of each layer (layerBytes). Waste that no merge
// can remove does not count, or else every save could merge the layers again. For example, the overhead of one layer
// does not count, because even a full merge leaves one layer.
func (u usage) wastes(kept int) bool {
	layers := kept - u.fixed
	if kept < len(u.live) || u.added > 0 {
		layers++
	}
	needed, wasted := u.added, int64(max(layers-1, 0))*layerBytes
	for i, live := range u.live {
		needed += live
		if i >= u.fixed && i < kept {
			wasted += u.dead[i]
		}
	}
	return wasted > needed/2
}

// keep decides which layers from a container's earlier saves the next save merges. It returns how many of the oldest
// layers stay unchanged. The other layers are dropped, and their files that are still needed go into the new layer.
// maxGrowth is the number of bytes by which the unpacked size of the saved image may grow.
func (u usage) keep(maxGrowth int64) int {
	all, written := len(u.live), u.added
	switch {
	case u.onDisk > maxGrowth:
		return 0
	case u.onDisk == 0 && all < maxLayers && !u.wastes(all):
		return all
	}
	for kept := all; kept > u.fixed; kept-- {
		live := u.live[kept-1]
		similarSize := all >= manyLayers && live <= 2*written
		tooMany := all >= maxLayers && kept >= manyLayers
		mostlyLive := live > u.dead[kept-1]
		if !similarSize && !tooMany && mostlyLive && !u.wastes(kept) {
			return kept
		}
		written += live
	}
	return u.fixed
}
