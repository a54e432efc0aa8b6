package folder

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"math"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"

	"ecs/internal/atomicfile"
)

// recordName is the file in which a folder lists its results, so that they can be told from the user's files.
// It has an entry in JSON on each line. The Python client reads and writes it too.
const recordName = ".ecs-results"

// partialMark is the place of an entry which says that the folder had results before it had a record.
const partialMark = "."

// entry says what was copied to one place. It supersedes earlier entries for that place. Its paths are relative
// to the folder, and have slashes.
type entry struct {
	Place string   `json:"place"`
	Batch string   `json:"batch,omitempty"`
	Key   string   `json:"key,omitempty"` // the batch's idempotency key
	Task  string   `json:"task,omitempty"`
	Files []string `json:"files,omitempty"` // and directories
	Stale []string `json:"stale,omitempty"` // what earlier copies have left there
}

func (e entry) all() []string { return slices.Concat(e.Files, e.Stale) }

// record is what is known about the results in a directory.
type record struct {
	dir     string
	entries map[string]entry // by place; those that this command adds are only in the file
	batches map[string]bool  // all that the file named when it was read
	keys    map[string]bool  // the same for idempotency keys
	// isPartial says that files without an entry may be results too, as release 1.5.0 has left them.
	isPartial bool
	unlisted  []string // the numbered directories without an entry
	// ownsUnlisted says that these are clearly results: they begin with 000000, and lack only some failed items.
	ownsUnlisted bool
}

func (r *record) local(name string) string { return filepath.Join(r.dir, filepath.FromSlash(name)) }

func (r *record) has(name string) bool { return exists(r.local(name)) }

// scan passes on the entries in the file. It skips a line that a crash has cut.
func (r *record) scan(each func(entry)) error {
	file, err := os.Open(r.local(recordName))
	if err != nil && !r.has(recordName) {
		return nil
	} else if err != nil {
		return err
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, math.MaxInt)
	for lines.Scan() {
		var e entry
		if json.Unmarshal(lines.Bytes(), &e) == nil {
			each(e)
		}
	}
	return lines.Err()
}

func readRecord(dir string) (*record, error) {
	r := &record{dir: dir, entries: make(map[string]entry), batches: make(map[string]bool), keys: make(map[string]bool)}
	if err := r.scan(func(e entry) { r.entries[e.Place], r.batches[e.Batch], r.keys[e.Key] = e, true, true }); err != nil {
		return nil, err
	}
	_, isMarked := r.entries[partialMark]
	r.isPartial = isMarked || !r.has(recordName)
	found, _ := os.ReadDir(dir) // Create says what is wrong with the directory
	// A number far beyond the others, such as the month 202701, is a directory of the user.
	const first, gap = 100_000, 1000
	limit, count, last := first, 0, 0
	for _, each := range found {
		number, _ := strconv.Atoi(each.Name())
		if !each.IsDir() || !isNumbered().MatchString(each.Name()) || number >= limit {
			continue
		}
		limit, count, last = max(limit, number+gap), count+1, number
		if _, listed := r.entries[each.Name()]; !listed {
			r.unlisted = append(r.unlisted, each.Name())
		}
	}
	r.ownsUnlisted = r.isPartial && r.has("000000") && 2*count > last+1
	return r, nil
}

// below returns all that is at a place, as far as it can be read.
func (r *record) below(place string) (names []string) {
	_ = fs.WalkDir(os.DirFS(r.dir), place, func(name string, _ fs.DirEntry, err error) error { // the function never fails
		if err == nil {
			names = append(names, name)
		}
		return nil
	})
	return names
}

// add appends an entry to the file. Its line break comes first, so that it also ends a line that was cut.
func (r *record) add(e entry) error {
	line, _ := json.Marshal(e) // it can't fail for this type
	file, err := os.OpenFile(r.local(recordName), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o666)
	if err != nil {
		return err
	}
	_, err = file.Write(append([]byte("\n"), line...))
	return errors.Join(err, file.Close())
}

// prune drops the names that no longer exist, because the user may give them to other files. It reports whether
// there were any.
func (r *record) prune() (changed bool) {
	isGone := func(name string) bool {
		gone := !r.has(name)
		changed = changed || gone
		return gone
	}
	for place, e := range r.entries {
		e.Files, e.Stale = slices.DeleteFunc(e.Files, isGone), slices.DeleteFunc(e.Stale, isGone)
		r.entries[place] = e
		if isGone(place) {
			delete(r.entries, place)
		}
	}
	return changed
}

// rewrite replaces the file with the entries.
func (r *record) rewrite() error {
	var content bytes.Buffer
	lines := json.NewEncoder(&content)
	for _, place := range slices.Sorted(maps.Keys(r.entries)) {
		_ = lines.Encode(r.entries[place]) // it can't fail for this type
	}
	return atomicfile.Write(r.local(recordName), content.Bytes(), 0o644)
}

// remove deletes files, and the directories that become empty. No name leads out of the directory, although a task
// may have written the record, as a part of its results.
func (r *record) remove(names []string) error {
	if len(names) == 0 {
		return nil
	}
	root, err := os.OpenRoot(r.dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, name := range slices.Backward(slices.Sorted(slices.Values(names))) {
		info, err := root.Lstat(name)
		if err != nil || !fs.ValidPath(name) {
			continue
		}
		if err := root.Remove(name); err != nil && !info.IsDir() {
			return err
		}
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			if info, err := root.Lstat(dir); err != nil || !info.IsDir() || root.Remove(dir) != nil {
				break
			}
		}
	}
	return nil
}
