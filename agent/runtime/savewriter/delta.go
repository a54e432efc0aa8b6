package savewriter

import (
	"maps"
	"slices"

	"ecs/agent/runtime/overlaymount"
)

// delta holds the changes to a container's files since their last save, by path. The changes become the entries of a
// new image layer.
//
// A directory of the kind opaqueDir hides everything that older layers have under its path. A delta therefore uses that
// kind only for directories that were replaced since the last save.
type delta map[string]record

// diffListings returns the changes between an old and a current listing of a container's files. If a path is missing
// from the current listing, diffListings may look below from.Root to check whether the file still exists.
//
// Once a container has deleted or replaced a file of its image, overlayfs never shows the image's version of that file
// again. diffListings relies on this.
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

// addDeletions adds a whiteout (a deletion marker) for each path that is in the old listing but no longer exists. It
// skips a path whose parent directory was deleted or replaced, because that change already hides the path. Adding a
// whiteout there would even do harm: Linux might list it as a file that cannot be opened.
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
			// A path that is missing from the new listing was not necessarily deleted. The old listing may include
			// unchanged files of the image, because they were hard links to a changed file. The new listing can omit
			// these files although they still exist. So check whether the file exists, and treat it as deleted if the
			// check fails.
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
// same bytes in the layer, so they can share one copy.
//
// The field stamp is a hash that changes whenever the file changes. A stamp of 0 means that a change could go
// unnoticed, so equal keys then do not guarantee equal bytes.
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
