package savewriter

import (
	"maps"
	"slices"
)

// delta has the entries of a layer that turns the files of one listing into those of another, by their paths.
// A directory in it is opaque only if it has to hide what the older layers have.
type delta map[string]record

// between compares two listings. from has the files of now.
//
// It relies on a property of overlays: a file of the image that has been hidden never shows again.
func between(old, now listing, from Source) delta {
	d, replaced, remaining := delta{}, map[string]bool{}, 0
	for path, r := range now.Files {
		was := old.Files[path]
		if was.Kind != absent {
			remaining++
		}
		if r.Kind == opaqueDir && was.Kind != opaqueDir {
			replaced[path] = true
		}
		if !r.same(was) {
			d[path] = r
		}
	}
	if len(replaced) > 0 {
		for path, r := range now.Files {
			if isBelow(path, replaced) {
				d[path] = r
			}
		}
	}
	if remaining < len(old.Files) {
		d.addDeletions(old, now, from, replaced)
	}
	d.addLinksAndParents(now)
	for path, r := range d {
		if r.Kind == opaqueDir && !replaced[path] {
			r.Kind = mergedDir
			d[path] = r
		}
	}
	return d
}

func isBelow(path string, dirs map[string]bool) bool {
	for path != "." {
		if path, _ = split(path); dirs[path] {
			return true
		}
	}
	return false
}

// addDeletions adds whiteouts only where they hide something, because Linux might list others as names without a file.
func (d delta) addDeletions(old, now listing, from Source, replaced map[string]bool) {
	finder := finder{root: from.Root}
	defer finder.close()
	for path, was := range old.Files {
		if dir, _ := split(path); was.Kind == deleted || now.Files[path].Kind != absent || dir != "." && !now.Files[dir].Kind.isDir() || isBelow(path, replaced) {
			continue
		}
		exists := false
		if old.Borrows {
			_ = finder.with(path, func(e *entry) error { exists = e.isRegular() || e.isDir(); return nil }) // fails for a deleted file
		}
		if !exists {
			d[path] = record{Kind: deleted}
		}
	}
}

// addLinksAndParents completes the layer. A hard link cannot lead into another layer, and a directory that a layer
// only implies would lose its owner and mode.
func (d delta) addLinksAndParents(now listing) {
	groups := map[uint64]bool{}
	for _, r := range d {
		if r.group != 0 {
			groups[r.group] = true
		}
	}
	if len(groups) > 0 {
		for path, r := range now.Files {
			if groups[r.group] {
				d[path] = r
			}
		}
	}
	for path := range d {
		for dir, _ := split(path); dir != "." && d[dir].Kind == absent; dir, _ = split(dir) {
			d[dir] = now.Files[dir]
		}
	}
}

// item is an entry of a delta. Equal items are written as the same bytes, unless their stamp is 0.
type item struct {
	path   string
	linkTo string // the first name of its file, if this is not that
	record
}

// items returns the entries in the order of a tar, in which each directory is followed by its content.
func (d delta) items() []item {
	items, first := make([]item, 0, len(d)), map[uint64]string{}
	for _, path := range slices.SortedFunc(maps.Keys(d), comparePaths) {
		r := d[path]
		if items = append(items, item{path, first[r.group], r}); r.group != 0 && first[r.group] == "" {
			first[r.group] = path
		}
	}
	return items
}

func comparePaths(a, b string) int {
	for i := range min(len(a), len(b)) {
		switch {
		case a[i] == b[i]:
		case a[i] == '/' || a[i] < b[i] && b[i] != '/':
			return -1
		default:
			return 1
		}
	}
	return len(a) - len(b)
}
