package folder

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"ecs/cmd/ecsctl/internal/cli"
)

// Run is a batch together with its retries, whose results belong into one folder. It is zero for a new batch.
type Run struct {
	Batches []string
	Items   int // of the first batch
}

// relative returns a local path as the record spells it.
func (f folder) relative(local string) string {
	name, _ := filepath.Rel(f.base, local) // it was made from base
	return filepath.ToSlash(name)
}

// Survey reads what the folders have, and reports whether any of that may be a result. Places must have been
// called for all items that are known.
func (s *Set) Survey() (used bool, err error) {
	records := make(map[string]*record)
	for i, f := range s.folders {
		dir, _ := filepath.Abs(f.base) // at worst, one directory is read twice
		if records[dir] == nil {
			records[dir], err = readRecord(f.base)
		}
		if err != nil {
			return false, fmt.Errorf("--output: %w", err)
		}
		f.record = records[dir]
		f.taken, f.strays = s.findUnlisted(f)
		s.folders[i] = f
		used = used || len(f.record.entries)+len(f.record.unlisted)+len(f.taken)+len(f.strays) > 0
	}
	return used, nil
}

// MayContinue reports whether the folders could belong to the batch that has an idempotency key. It follows Survey.
func (s *Set) MayContinue(key string) bool {
	return slices.ContainsFunc(s.folders, func(f folder) bool { return f.record.keys[key] }) ||
		!slices.ContainsFunc(s.folders, func(f folder) bool { return len(f.record.entries) > 0 })
}

// others returns the places in a folder that have results of other runs.
func (s *Set) others(f folder) (places []string) {
	fits := f.shape()
	for _, place := range slices.Sorted(maps.Keys(f.record.entries)) {
		e := f.record.entries[place]
		if !slices.Contains(s.run.Batches, e.Batch) && fits(place) && slices.ContainsFunc(e.all(), f.record.has) {
			places = append(places, place)
		}
	}
	// Without an entry, the numbers that the run has may be its own. Fill finds out whether they have other files.
	for _, place := range f.record.unlisted {
		if number, _ := strconv.Atoi(place); len(f.names) == 0 && number >= s.run.Items {
			places = append(places, place)
		}
	}
	return places
}

// Admit returns an error if the results of a run would be mixed with others. It follows Survey, and changes nothing.
func (s *Set) Admit(run Run) error {
	s.run = run
	if s.Keep {
		return nil
	}
	for _, f := range s.folders {
		others := s.others(f)
		if name := s.firstUnknown(f, others); name != "" {
			return f.unknown(name)
		}
		if len(others) > 0 && !s.Replace {
			return f.mixes(others)
		}
		if err := s.checkInputsStay(f, others); err != nil {
			return err
		}
	}
	return nil
}

func (f folder) mixes(places []string) error {
	remedy := "name another folder, or add --replace-results to delete the earlier results"
	if len(f.names) > 0 {
		remedy += "; to collect several runs in one folder, add --keep-results"
	} else if slices.ContainsFunc(places, f.isUnlisted) {
		remedy = "name another folder, or add --replace-results to delete the numbered directories with all that is in them"
	}
	return fmt.Errorf("the folder has results of another run, such as %s: %s", cli.Cell(f.record.local(places[0])), remedy)
}

// Begin names the batch whose results will be copied, and deletes those of other runs if the user has asked for that.
func (s *Set) Begin(batch, key string) error {
	continues := len(s.run.Batches) > 0 && !s.Keep
	s.batch, s.key, s.run.Batches = batch, key, append(s.run.Batches, batch)
	for _, f := range s.folders {
		var others []string
		if s.Replace {
			others = s.others(f)
		}
		if err := f.forget(others); err != nil {
			return fmt.Errorf("delete the earlier results: %w", err)
		}
		isMarked := f.record.mark(continues, len(f.taken)+len(f.strays)+len(f.record.unlisted) > 0)
		if f.record.prune() || isMarked || len(others) > 0 {
			if err := f.record.rewrite(); err != nil {
				return fmt.Errorf("--output: %w", err)
			}
		}
	}
	return nil
}

// mark keeps a record partial while a run continues among results without an entry. It reports whether that has changed
// the entries.
func (r *record) mark(continues, hasUnlisted bool) bool {
	before := len(r.entries)
	if !continues {
		delete(r.entries, partialMark)
	} else if r.isPartial && hasUnlisted {
		r.entries[partialMark] = entry{Place: partialMark}
	}
	return len(r.entries) != before
}

// left returns what earlier copies have left at a place.
func (f folder) left(place string) []string {
	if f.isUnlisted(place) && f.record.ownsUnlisted {
		return f.record.below(place)
	}
	return f.record.entries[place].all()
}

// forget deletes the results at places.
func (f folder) forget(places []string) error {
	r := f.record
	for _, place := range places {
		if err := r.remove(f.left(place)); err != nil {
			return err
		}
		r.entries[place] = entry{Place: place} // what remains there is the user's
	}
	r.unlisted = slices.DeleteFunc(r.unlisted, func(place string) bool { return r.entries[place].Place != "" })
	return nil
}

// Fill calls a function that copies the files of a task to its places, and records what has arrived.
func (s *Set) Fill(places []string, task string, copyFiles func(arrived func(local string)) error) error {
	earlier := make([][]string, len(places))
	for i, f := range s.folders {
		earlier[i] = f.left(f.relative(places[i]))
	}
	var arrived []string
	failed := copyFiles(func(local string) { arrived = append(arrived, local) })
	for i, f := range s.folders {
		e := f.entry(places[i], task, arrived, earlier[i])
		e.Batch, e.Key = s.batch, s.key
		if failed == nil && s.Replace {
			failed = f.record.remove(e.Stale)
		}
		e.Stale = slices.DeleteFunc(e.Stale, func(name string) bool { return !f.record.has(name) })
		if s.mixed == "" && failed == nil {
			s.mixed = f.record.firstFile(e.Stale)
		}
		if len(e.all()) > 0 {
			failed = errors.Join(failed, f.record.add(e))
		}
	}
	return failed
}

// entry describes a place after a copy. Files that an earlier command has copied from the same task are not stale.
func (f folder) entry(place, task string, arrived, earlier []string) entry {
	e := entry{Place: f.relative(place), Task: task}
	current := make(map[string]bool)
	if before := f.record.entries[e.Place]; before.Task == task {
		for _, name := range before.Files {
			current[name] = true
		}
	}
	for _, local := range arrived {
		if name := f.relative(local); strings.HasPrefix(name+"/", e.Place+"/") {
			current[name] = true
		}
	}
	e.Files = slices.Sorted(maps.Keys(current))
	e.Stale = slices.DeleteFunc(earlier, func(name string) bool { return current[name] })
	return e
}

// firstFile returns the local path of the first name that exists and is no directory, or "".
func (r *record) firstFile(names []string) string {
	for _, name := range names {
		if info, err := os.Lstat(r.local(name)); err == nil && !info.IsDir() {
			return r.local(name)
		}
	}
	return ""
}

// Mixed returns a file of another run that lies among the copied results, or "". An earlier run of a retried item may
// have left it, or a command that has run at the same time.
func (s *Set) Mixed() (local string, err error) {
	if s.Keep {
		return "", nil
	}
	local = s.mixed
	for _, f := range s.folders {
		if len(f.strays) > 0 { // more items are known now
			if _, strays := s.findUnlisted(f); s.areTooMany(strays) {
				return "", f.unknown(strays[0])
			}
		}
		fits := f.shape()
		err = errors.Join(err, f.record.scan(func(e entry) {
			isNew := !slices.Contains(s.run.Batches, e.Batch) && !f.record.batches[e.Batch]
			if local == "" && isNew && fits(e.Place) {
				local = f.record.firstFile(e.Files)
			}
		}))
	}
	return local, err
}
