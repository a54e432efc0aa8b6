package savewriter

const (
	// From manyLayers on, a save merges layers of similar sizes. A container never has more than mostLayers of its own.
	manyLayers, mostLayers = 8, 16
	// entryBytes and layerBytes are about what an entry and a layer need in the store in addition to the content.
	entryBytes, layerBytes = 64, 512
)

func (r record) weight() int64 { return r.Size + entryBytes }

// usage says how many bytes of each saved layer are still needed, and how many have been replaced or deleted.
type usage struct {
	live, dead []int64
	added      int64 // the bytes of the next layer, if all others are kept
	onDisk     int64 // at most so many bytes does that layer count towards the size of an image
	fixed      int   // how many of the lowest layers have to stay, because the quota has no room for a second copy of their files
}

// usageOf needs the delta between the two listings. quota is that of runtime.SaveRequest.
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
	u.onDisk = u.added + 2*leastSize*int64(len(d))
	for i, written := len(u.live)-1, u.added; quota > 0 && i >= 0 && u.fixed == 0; i-- {
		if written += u.live[i]; written > quota {
			u.fixed = min(i+1, mostLayers-1)
		}
	}
	return u
}

// wastes reports whether an image that keeps so many layers would be more than half as large again as its files. Only waste
// that a merge can remove counts, and the layer that the merge writes counts too. Otherwise one merge would follow another forever.
func (u usage) wastes(kept int) bool {
	layers := kept - u.fixed
	if kept < len(u.live) || u.added > 0 {
		layers++
	}
	needed, wasted := u.added, int64(max(layers-1, 0))*layerBytes
	for i, live := range u.live {
		if needed += live; i >= u.fixed && i < kept {
			wasted += u.dead[i]
		}
	}
	return wasted > needed/2
}

// keep returns how many of the lowest layers the next save keeps. It writes what is still needed of the others again.
// room is how many bytes the image may grow.
func (u usage) keep(room int64) int {
	all, written := len(u.live), u.added
	switch {
	case u.onDisk > room:
		return 0
	case u.onDisk == 0 && all < mostLayers && !u.wastes(all):
		return all
	}
	for kept := all; kept > u.fixed; kept-- {
		live := u.live[kept-1]
		crowded := all >= manyLayers && live <= 2*written || all >= mostLayers && kept >= manyLayers
		if !crowded && live > u.dead[kept-1] && !u.wastes(kept) {
			return kept
		}
		written += live
	}
	return u.fixed
}
