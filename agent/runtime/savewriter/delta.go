package savewriter

import (
	"maps"
	"slices"
)

// delta holds, by path, the entries of a layer that turns the files of an old listing into the files of a new listing.
// A directory in a delta is opaque only if the directory has to hide the content of the older layers.
type delta map[string]record

// between returns the delta that leads from the listing old to the listing now. The source from must hold the files
// that now describes.
//
// The function relies on a property of overlays: once a file of the image has been hidden, it never reappears.
func between(old, now listing, from Source) delta {
	d := delta{}
	replaced := map[string]bool{}
	remaining := 0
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
		path, _ = split(path)
		if dirs[path] {
			return true
		}
	}
	return false
}

// addDeletions adds whiteouts for the paths that are in the listing old but no longer exist. It adds a whiteout only
// where the whiteout hides something, because Linux might list a needless whiteout as a name without a file.
func (d delta) addDeletions(old, now listing, from Source, replaced map[string]bool) {
	finder := finder{root: from.Root}
	defer finder.close()
	for path, was := range old.Files {
		if was.Kind == deleted || now.Files[path].Kind != absent {
			continue
		}
		dir, _ := split(path)
		parentIsGone := dir != "." && !now.Files[dir].Kind.isDir()
		if parentIsGone || isBelow(path, replaced) {
			continue
		}
		exists := false
		if old.Borrows {
			// The call fails for a deleted file, and exists then stays false.
			_ = finder.with(path, func(e *entry) error {
				exists = e.isRegular() || e.isDir()
				return nil
			})
		}
		if !exists {
			d[path] = record{Kind: deleted}
		}
	}
}

// addLinksAndParents adds all hard links and all parent directories of the delta's entries. The links are needed
// because a hard link cannot point into another layer. The parents are needed because a directory without an entry of
// its own would lose its owner and mode.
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
	linkTo string // linkTo is the target if the item is written as a hard link, and "" otherwise.
	record
}

// items returns the entries in the order of a tar, in which each directory is followed by its content.
func (d delta) items() []item {
	items, first := make([]item, 0, len(d)), map[uint64]string{}
	for _, path := range slices.SortedFunc(maps.Keys(d), comparePaths) {
		r := d[path]
		items = append(items, item{path, first[r.group], r})
		if r.group != 0 && first[r.group] == "" {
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
