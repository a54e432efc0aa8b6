package savewriter

import (
	"ecs/internal/tarfile/sparse"
	"ecs/proto/api"
)

const (
	// mergeThreshold is the number of saved layers at which a save starts to merge layers of similar size. Without a
	// merge, each save of changed files adds one layer.
	mergeThreshold = 8
	// maxLayers is the maximum number of layers that the saves of one container may add to its image.
	maxLayers = 16
	// entryBytes is roughly how many bytes the header of one tar entry takes in the object store.
	entryBytes = 64
	// layerBytes is roughly how many bytes a layer without any entries takes in the object store.
	layerBytes = 512
)

func (r record) weight() int64 { return r.Size + entryBytes }

// layerUsage describes how much of each saved layer is still needed. The saved layers are the image layers that earlier
// saves of a container have written.
type layerUsage struct {
	// live[i] is the size in bytes of the files in layer i that are still needed. dead[i] is the size of the files in
	// layer i that have since been replaced or deleted. Layer 0 is the oldest saved layer.
	live, dead []int64
	// added is the size in bytes of the files that have changed since the last save. They go into a new layer.
	added int64
	// onDisk is an upper bound for the unpacked size of the new layer in bytes, if no older layer is merged into it.
	onDisk int64
	// unmergeable is the number of oldest layers that are too large to merge into the new layer. A merge stores a
	// second copy of a layer's files, and that copy would exceed the owner's storage quota.
	unmergeable int
}

// layerUsageOf computes how much of each saved layer is still needed. Its parameters are:
//   - last: the files in the saved layers.
//   - now: the container's current files.
//   - d: the differences between the two.
//   - quota: the maximum size of a merged layer in bytes, or 0 for no limit.
func layerUsageOf(last index, now listing, d delta, quota int64) layerUsage {
	u := layerUsage{live: make([]int64, len(last.Weights))}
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
	// Count the holes of sparse files too, because agents of older releases allocate disk space for holes. With such
	// agents, the holes can push the image over its size limit. Counting them makes the save merge the earlier layers
	// in that case, which may keep the image within the limit. But if the holes alone reach the limit, merging cannot
	// help, so they are not counted.
	if holes < api.MaxImageBytes {
		u.onDisk += holes
	}
	written := u.added
	for i := len(u.live) - 1; quota > 0 && i >= 0 && u.unmergeable == 0; i-- {
		written += u.live[i]
		if written > quota {
			u.unmergeable = min(i+1, maxLayers-1)
		}
	}
	return u
}

// wastesSpace reports whether a save would leave too much wasted space in the image. The parameter kept is how many of
// the oldest layers the save would leave as they are. The save would merge all newer layers into one. The result is
// true if:
//
//	wasted bytes > bytes of the files that are still needed / 2
//
// The wasted bytes are those of replaced or deleted files (u.dead), plus a fixed overhead for each layer (layerBytes).
// Only waste that a merge could remove is counted. Otherwise every save might merge the layers again, to no effect. For
// example, n layers count as n-1 overheads, because even a full merge leaves one layer.
func (u layerUsage) wastesSpace(kept int) bool {
	layers := kept - u.unmergeable
	if kept < len(u.live) || u.added > 0 {
		layers++
	}
	needed, wasted := u.added, int64(max(layers-1, 0))*layerBytes
	for i, live := range u.live {
		needed += live
		if i >= u.unmergeable && i < kept {
			wasted += u.dead[i]
		}
	}
	return wasted > needed/2
}

// layersToKeep returns how many layers from earlier saves the next save leaves unchanged, counted from the oldest. The
// remaining layers are merged into the new layer: their files that are still needed are copied there, and the layers
// are dropped from the image. maxGrowth is the number of bytes by which the unpacked image may grow.
func (u layerUsage) layersToKeep(maxGrowth int64) int {
	all, written := len(u.live), u.added
	switch {
	case u.onDisk > maxGrowth:
		return 0
	case u.onDisk == 0 && all < maxLayers && !u.wastesSpace(all):
		return all
	}
	for kept := all; kept > u.unmergeable; kept-- {
		live := u.live[kept-1]
		similarSize := all >= mergeThreshold && live <= 2*written
		tooMany := all >= maxLayers && kept >= mergeThreshold
		mostlyLive := live > u.dead[kept-1]
		if !similarSize && !tooMany && mostlyLive && !u.wastesSpace(kept) {
			return kept
		}
		written += live
	}
	return u.unmergeable
}
