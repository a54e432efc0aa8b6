package savewriter

const (
	// manyLayers is the number of saved layers at which a save starts to merge layers of similar size.
	manyLayers = 8
	// maxLayers is the maximum number of saved layers of one container.
	maxLayers = 16
	// entryBytes is roughly how many bytes the header of one tar entry takes in the object store.
	entryBytes = 64
	// layerBytes is roughly how many bytes a layer without any entries takes in the object store.
	layerBytes = 512
)

func (r record) weight() int64 { return r.Size + entryBytes }

// usage says how many bytes of each saved layer are still needed (live), and how many belong to files that have since
// been replaced or deleted (dead).
type usage struct {
	live, dead []int64
	// added is the size in bytes that the next layer will have if no saved layer is merged into it.
	added int64
	// onDisk is an upper bound for the disk space, in bytes, that the next layer will take when it is unpacked.
	onDisk int64
	// fixed is how many of the lowest layers must be left out of a merge. A merge stores a second copy of the merged
	// files, and including these layers would exceed the owner's storage quota.
	fixed int
}

// usageOf computes how much of each saved layer is still needed. "last" is the index of the saved layers, "now" lists
// the container's current files, and d holds the changes since the last save. quota limits the size of a merged layer
// in bytes, and 0 means no limit.
func usageOf(last index, now listing, d delta, quota int64) usage {
	u := usage{live: make([]int64, len(last.Weights))}
	for path, r := range now.Files {
		if _, changed := d[path]; changed {
			u.added += r.weight()
		} else {
			u.live[last.Listing.Files[path].Layer] += r.weight()
		}
	}
	for i, all := range last.Weights {
		u.dead = append(u.dead, all-u.live[i])
	}
	u.onDisk = u.added + 2*minEntrySize*int64(len(d))
	written := u.added
	for i := len(u.live) - 1; quota > 0 && i >= 0 && u.fixed == 0; i-- {
		written += u.live[i]
		if written > quota {
			u.fixed = min(i+1, maxLayers-1)
		}
	}
	return u
}

// wastes reports whether the saved layers would waste more than half as many bytes as the live files take. kept is how
// many of the lowest layers the next save would leave unmerged.
//
// Waste consists of dead bytes and the overhead of each layer (layerBytes), but only as far as a merge can remove them.
// For example, the overhead of one layer does not count, because even a full merge leaves one layer. If such
// unavoidable waste counted, every save could merge the layers again.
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

// keep returns how many of the lowest saved layers the next save leaves unchanged. The save copies the live files of
// the higher layers into its new layer. maxGrowth is the number of bytes by which the image may grow.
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
