package savewriter

import (
	"maps"
	"slices"

	"ecs/agent/runtime/overlaymount"
)

// delta holds the changes to a container's files since their last save, by path. The changes become the entries of a
// new image layer.
//
// In a delta, only a directory that was replaced since the last save has the kind opaqueDir. That kind hides the
// directory's content in older layers.
type delta map[string]record

// diffListings returns the changes between two listings of a container's files. It may use the Source to check whether
// a file still exists.
//
// The function assumes that a file of the image never reappears once the container has deleted or replaced it.
// Overlayfs guarantees this.
func diffListings(old, now listing, from Source) delta {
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

// addDeletions adds a whiteout (a deletion marker) for each path in old that no longer exists. It skips a path whose
// parent directory was deleted or replaced. A whiteout there would hide nothing, and Linux might list it as a file that
// cannot be opened.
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
			// This may be an unchanged file of the image, which was in the old listing only as a hard link to a changed
			// file. In that case the file can exist although the new listing lacks it, so look it up. An error counts
			// as a deletion.
			_ = finder.with(path, func(e *entry) error {
				exists = e.isFile() || e.isDir()
				return nil
			})
		}
		if !exists {
			d[path] = record{Kind: deleted}
		}
	}
}

// addLinksAndParents adds the entries that a layer needs besides the changed files:
//   - All hard links of each file in d, because a hard link cannot point into another layer.
//   - A marker that says that the layer has hard links (overlaymount.LinksMarker), if d has any.
//   - The parent directories of each entry, because a directory that the layer omits would lose its owner and mode.
func (d delta) addLinksAndParents(now listing) {
	linkGroups := map[uint64]bool{}
	for _, r := range d {
		if r.linkGroup != 0 {
			linkGroups[r.linkGroup] = true
		}
	}
	if len(linkGroups) > 0 {
		for path, r := range now.Files {
			if linkGroups[r.linkGroup] {
				d[path] = r
			}
		}
		if now.Files[overlaymount.LinksMarker].Kind == absent {
			d[overlaymount.LinksMarker] = record{Kind: deleted}
		}
	}
	for path := range d {
		for dir, _ := split(path); dir != "." && d[dir].Kind == absent; dir, _ = split(dir) {
			d[dir] = now.Files[dir]
		}
	}
}

// item is an entry of the layer that is being written.
type item struct {
	path   string
	linkTo string // linkTo is the target if the item is written as a hard link, and "" otherwise.
	record
}

// spoolKey identifies the copy of an item in the spool, the save's temporary file. Items with equal keys produce the
// same bytes in the layer, so they can use the same copy. The exception is a stamp of 0, which means that the file may
// have changed unnoticed.
//
// The key omits record.Size and record.holes. Both depend on the file's number of disk blocks, which can grow when
// Linux flushes an unchanged file. The stamp already covers the file's length.
type spoolKey struct {
	path, linkTo string
	stamp        uint64
	kind         kind
}

func (i item) spoolKey() spoolKey { return spoolKey{i.path, i.linkTo, i.Stamp, i.Kind} }

// items returns the entries of d in the order in which they are written to the layer's tar archive: each directory is
// followed by its content.
func (d delta) items() []item {
	items, first := make([]item, 0, len(d)), map[uint64]string{}
	for _, path := range slices.SortedFunc(maps.Keys(d), comparePaths) {
		r := d[path]
		items = append(items, item{path, first[r.linkGroup], r})
		if r.linkGroup != 0 && first[r.linkGroup] == "" {
			first[r.linkGroup] = path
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
