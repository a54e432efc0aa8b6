package folder

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/internal/cli"
)

// findUnlisted returns what looks like a named result, but has no entry. taken are places of the run, and strays are
// the others. Beside a whole record, those are the user's.
func (s *Set) findUnlisted(f folder) (taken, strays []string) {
	if len(f.names) == 0 {
		return nil, nil
	}
	fits, base, text := f.fits(), realPath(f.base), f.below.Join(func(text string) string { return text }, func(string) string { return "" })
	// The working directory is full of other things, which a pattern such as {} does not tell from results.
	isWorkdir := base == realPath(".")
	findsStrays := f.record.isPartial && (!isWorkdir || strings.Trim(text, "/") != "")
	depth := strings.Count(strings.TrimSuffix(text, "/"), "/")
	_ = fs.WalkDir(os.DirFS(f.base), ".", func(name string, d fs.DirEntry, err error) error { // the function never fails
		if err != nil || name == "." {
			return nil
		}
		key := s.keyOf(f.record.local(name))
		_, isListed := f.record.entries[name]
		_, isOwn := s.owners[key]
		switch {
		case isListed:
		case isOwn:
			if fits(name) && s.hasOtherFiles(filepath.Join(base, name)) {
				taken = append(taken, name)
			}
		case s.inside[key] != nil:
			return nil
		case !findsStrays || d.Name()[0] == '.':
		case fits(name) && (d.IsDir() || !strings.HasSuffix(text, "/")):
			if s.hasOtherFiles(filepath.Join(base, name)) {
				strays = append(strays, name)
			}
		case !isWorkdir || strings.Count(name, "/") < depth:
			return nil
		}
		if d.IsDir() {
			return fs.SkipDir
		}
		return nil
	})
	return taken, strays
}

// hasOtherFiles reports whether a real path is or contains a file that is no input of the batch.
func (s *Set) hasOtherFiles(local string) bool {
	if _, isInput := s.realInputs()[local]; isInput {
		return false
	}
	if info, err := os.Lstat(local); err != nil || !info.IsDir() {
		return true
	}
	found, _ := os.ReadDir(local) // the copy says what is wrong with the directory
	return slices.ContainsFunc(found, func(d fs.DirEntry) bool { return s.hasOtherFiles(filepath.Join(local, d.Name())) })
}

func (f folder) isUnlisted(place string) bool {
	_, found := slices.BinarySearch(f.record.unlisted, place)
	return found && len(f.names) == 0
}

// firstUnknown returns a name that is in the way of the run, and may be a result or a file of the user, or else "".
func (s *Set) firstUnknown(f folder, others []string) string {
	if at := slices.IndexFunc(others, f.isUnlisted); at >= 0 && !f.record.ownsUnlisted {
		return others[at]
	}
	if s.areTooMany(f.strays) {
		return f.strays[0]
	}
	if len(s.run.Batches) > 0 {
		return "" // the run may have filled its places itself
	}
	for _, place := range f.taken {
		if !s.Replace || f.record.firstFile([]string{place}) == "" { // a copy replaces a file, but empties no directory
			return place
		}
	}
	return ""
}

// areTooMany reports whether the strays can't all belong to those items of the run whose names are not known.
func (s *Set) areTooMany(strays []string) bool {
	if len(strays) == 0 {
		return false
	}
	known := len(slices.Compact(slices.Sorted(maps.Values(s.owners))))
	return len(strays) > (s.run.Items-known)*len(s.folders)
}

func (f folder) unknown(name string) error {
	return fmt.Errorf("the folder does not say whether %s is a result of another run or a file of yours: "+
		"add --keep-results to copy the results among such files, delete or move them, or name another folder", cli.Cell(f.record.local(name)))
}

// checkInputsStay returns an error if the batch needs one of the results at the places that Begin will delete.
func (s *Set) checkInputsStay(f folder, places []string) error {
	base := realPath(f.base)
	for _, place := range places {
		for _, name := range f.left(place) {
			if s.needs(filepath.Join(base, name)) && f.record.has(name) {
				return fmt.Errorf("--replace-results would delete %s, which is an input of this batch: "+
					"name another folder, or use --keep-results instead", cli.Cell(f.record.local(name)))
			}
		}
	}
	return nil
}

// needs reports whether a real path is an input, or lies in a directory that is sent after Begin.
func (s *Set) needs(local string) bool {
	_, found := s.realInputs()[local]
	for ; !found && local != filepath.Dir(local); local = filepath.Dir(local) {
		found = s.inputs[filepath.Dir(local)]
	}
	return found
}

func (s *Set) realInputs() map[string]bool {
	if s.inputs == nil && s.Inputs != nil {
		s.inputs = make(map[string]bool)
		for name, isLater := range s.Inputs {
			link := filepath.Join(realPath(filepath.Dir(name)), filepath.Base(name))
			for _, local := range []string{link, realPath(name)} {
				s.inputs[local] = s.inputs[local] || isLater
			}
		}
	}
	return s.inputs
}

// realPath returns an absolute path without links, as far as that is possible.
func realPath(name string) string {
	name, _ = filepath.Abs(name)
	if resolved, err := filepath.EvalSymlinks(name); err == nil {
		return resolved
	}
	return name
}
