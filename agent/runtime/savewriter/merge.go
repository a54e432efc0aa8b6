package savewriter

const (
	// manyLayers is the number of saved layers from which a save merges layers of similar sizes.
	manyLayers = 8
	// maxLayers is the maximum number of saved layers of one container.
	maxLayers = 16
	// entryBytes is roughly how much space an entry needs in the store in addition to its content.
	entryBytes = 64
	// layerBytes is roughly how much space a layer needs in the store in addition to its entries.
	layerBytes = 512
)

func (r record) weight() int64 { return r.Size + entryBytes }

// usage says how many bytes of each saved layer are still needed, and how many have been replaced or deleted.
type usage struct {
	live, dead []int64
	// added is the size of the next layer in bytes, if all saved layers are kept.
	added int64
	// onDisk is an upper bound for the bytes that the next layer adds to the size of the image.
	onDisk int64
	// fixed is how many of the lowest layers cannot be merged, because a second copy of their files would exceed the
	// quota.
	fixed int
}

// usageOf computes the usage of the saved layers that last describes. d is the delta from last.Listing to now, and
// quota is runtime.SaveRequest.Quota.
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

// wastes reports whether the saved layers would take more than 1.5 times the size of their live files, if the next save
// kept the given number of layers.
//
// Only waste that a merge can remove is counted, and the layer that the merge itself writes is included. Otherwise one
// merge would follow another forever.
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

// keep returns how many of the lowest layers the next save keeps. The save merges the live files of the higher layers
// into its new layer. maxGrowth is the number of bytes by which the image may grow.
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
