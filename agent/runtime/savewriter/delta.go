package savewriter

import (
	"maps"
	"slices"

	"ecs/agent/runtime/overlaymount"
)

// delta holds the entries of a new image layer, by path. The layer contains the changes to a container's files since
// they were last saved. A directory has the kind opaqueDir, which hides its content in older layers, only if it has
// been replaced since that save.
type delta map[string]record

// between compares two listings of a container's files, and returns the changes from the first to the second. The
// Source is used to look up files in the container.
//
// The function assumes that a file of the image never reappears once the container has deleted or replaced it.
// Overlayfs guarantees this.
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

// addDeletions adds a whiteout (a deletion marker) for each path that is listed in old but no longer exists. It skips a
// path whose parent directory was deleted or replaced. A whiteout for such a path would hide nothing, and Linux might
// show it as a directory entry that cannot be opened.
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
			// The old listing may include unchanged files of the image, listed only because they were hard links to
			// changed files. Such a file can be missing from the new listing and still exist, so look it up. An error
			// is taken to mean that the file was deleted.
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

// addLinksAndParents adds the other names (hard links) of each file in the delta, because a hard link cannot point into
// another layer. It also adds the parent directories of each entry, because a directory that the layer does not list
// would lose its owner and mode. A delta with hard links gets overlaymount.LinksMarker.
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

// version is the key under which the copier remembers an item that it has copied to its temporary file. Items with the
// same version produce the same bytes in the layer's tar archive, so the copy can be reused. That does not hold for a
// stamp of 0, because the file may then have changed unnoticed.
//
// The key leaves out record.Size and record.holes. They are computed from the file's number of disk blocks, which can
// grow when Linux writes an unchanged file to the disk. The stamp covers the file's length.
type version struct {
	path, linkTo string
	stamp        uint64
	kind         kind
}

func (i item) version() version { return version{i.path, i.linkTo, i.Stamp, i.Kind} }

// items returns the entries of d in the order in which they are written to the layer's tar archive: each directory is
// followed by its content.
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
