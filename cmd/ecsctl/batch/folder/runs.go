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

// Survey reads what the folders have, and reports whether any of that may be a result. For a new batch, Places must
// have been called for all items.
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
		r := records[dir]
		s.folders[i].record = r
		used = used || len(r.entries)+len(r.unlisted)+len(f.taken) > 0
	}
	return used, nil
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
		if others := s.others(f); len(others) > 0 && !s.Replace {
			return f.mixes(others[0])
		}
		if len(run.Batches) > 0 {
			continue
		}
		if err := f.checkTaken(s.Replace); err != nil {
			return err
		}
	}
	return nil
}

func (f folder) mixes(place string) error {
	remedy := "name another folder, or add --replace-results to delete the earlier results"
	if len(f.names) > 0 {
		remedy += "; to collect several runs in one folder, add --keep-results"
	}
	return fmt.Errorf("the folder has results of another run, such as %s: %s", cli.Cell(f.record.local(place)), remedy)
}

// checkTaken refuses named places that exist without an entry. They may be results of release 1.5.0 or files of the
// user, so they are replaced only if the new results will overwrite all that looks like a result.
func (f folder) checkTaken(replace bool) error {
	taken := make(map[string]bool)
	for _, place := range f.taken {
		if _, listed := f.record.entries[place]; listed {
			continue
		}
		if !replace {
			return f.mixes(place)
		}
		taken[place] = true
	}
	if len(taken) == 0 {
		return nil
	}
	fits := f.shape()
	for _, name := range f.record.below(".") {
		info, err := os.Lstat(f.record.local(name))
		_, listed := f.record.entries[name]
		if err != nil || listed || name[0] == '.' || !fits(name) {
			continue
		}
		if info.IsDir() == taken[name] { // a directory that would not be emptied, or a file that would not be overwritten
			return fmt.Errorf("the folder does not say whether %s is an earlier result or a file of yours: "+
				"delete the earlier results yourself, name another folder, or use --keep-results", cli.Cell(f.record.local(name)))
		}
	}
	return nil
}

// Begin names the batch whose results will be copied, and deletes those of other runs if the user has asked for that.
func (s *Set) Begin(batch string) error {
	s.batch, s.run.Batches = batch, append(s.run.Batches, batch)
	if !s.Replace {
		return nil
	}
	for _, f := range s.folders {
		if err := f.record.forget(s.others(f)); err != nil {
			return fmt.Errorf("delete the earlier results: %w", err)
		}
	}
	return nil
}

// left returns what earlier copies have left at a place.
func (r *record) left(place string) []string {
	if _, unlisted := slices.BinarySearch(r.unlisted, place); unlisted {
		return r.below(place)
	}
	return r.entries[place].all()
}

// forget deletes the results at places.
func (r *record) forget(places []string) error {
	if len(places) == 0 {
		return nil
	}
	for _, place := range places {
		if err := r.remove(r.left(place)); err != nil {
			return err
		}
		r.entries[place] = entry{Place: place} // what remains there is the user's
	}
	r.unlisted = slices.DeleteFunc(r.unlisted, func(place string) bool { return r.entries[place].Place != "" })
	return r.rewrite()
}

// Fill calls a function that copies the files of a task to its places, and records what has arrived.
func (s *Set) Fill(places []string, task string, copyFiles func(arrived func(local string)) error) error {
	earlier := make([][]string, len(places))
	for i, f := range s.folders {
		earlier[i] = f.record.left(f.relative(places[i]))
	}
	var arrived []string
	failed := copyFiles(func(local string) { arrived = append(arrived, local) })
	for i, f := range s.folders {
		e := f.entry(places[i], task, arrived, earlier[i])
		e.Batch = s.batch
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
