package extract

import (
	"archive/tar"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// ErrLeadsOut is wrapped in the error of CopyTo if a link was skipped because it may point outside the copied files.
var ErrLeadsOut = errors.New("may lead out of the copied files")

func leadsOut(e entry) error {
	return fmt.Errorf("it is a symbolic link to %q, which %w", e.Linkname, ErrLeadsOut)
}

// symlink creates a link that points to one of the copied files. Any other link is an error, unless an identical link already exists, as
// when a directory is copied back to where it was sent from.
func (t *tree) symlink(to string, e entry) error {
	if there, err := t.root.Readlink(to); err == nil && filepath.ToSlash(there) == e.Linkname {
		return setTime(t.root, to, e.ModTime)
	}
	target, inside := t.from.localTarget(e)
	if !inside {
		return leadsOut(e)
	}
	t.links = append(t.links, e)
	return t.replace(to, func(name string) error {
		if err := t.root.Symlink(filepath.FromSlash(target), name); err != nil {
			return err
		}
		return setTime(t.root, name, e.ModTime)
	})
}

// localTarget returns the target for the copy of a link, and whether that is among the copied files.
// A target that is absolute, or that leaves the selection and comes back, is made relative.
func (s *Selection) localTarget(e entry) (target string, inside bool) {
	dir := path.Dir(e.Name)
	leadsTo := dir
	if path.IsAbs(e.Linkname) {
		leadsTo = "/"
	}
	for step := range strings.SplitSeq(e.Linkname, "/") {
		// ".." can lead anywhere if it follows a path element that is a symbolic link, or that a later copy turns into one. So it is allowed only
		// after known directories: those that contain this link, and those in the tar.
		if step == ".." && !Within(dir, leadsTo) && !s.archive.hasDirectory(leadsTo) {
			return "", false
		}
		leadsTo = path.Join(leadsTo, step)
	}
	if e.Linkname == "" || onWindows && !possibleOnWindows(e.Linkname) ||
		!slices.ContainsFunc(s.inside, func(p string) bool { return Within(leadsTo, p) }) {
		return "", false
	}
	if !path.IsAbs(e.Linkname) && filepath.IsLocal(path.Join(below(dir, s.Path), e.Linkname)) {
		return e.Linkname, true
	}
	target, err := filepath.Rel(dir, leadsTo)
	return target, err == nil
}

func (a *Archive) hasDirectory(p string) bool {
	i, found := a.byName[p]
	return found && a.entries[i].Typeflag == tar.TypeDir
}

// removeLinksThatLeadOut removes the new links that escape the destination through a link that the user already had. It runs after all
// entries have been written, because an entry may replace the user's link.
func (t *tree) removeLinksThatLeadOut() {
	for _, e := range t.links {
		if to := t.local(e.Name); t.escapes(to) {
			err := t.root.Remove(to)
			if err == nil {
				err = leadsOut(e)
			}
			t.note(e, err)
		}
	}
}

// escapes reports whether a link leads out of root, also if nothing is there yet. It follows the link
// as the kernel would, as far as the names exist.
func (t *tree) escapes(link string) bool {
	real, rest := path.Dir(link), []string{path.Base(link)}
	for links := 0; len(rest) > 0 && links <= maxLinks; {
		next := path.Join(real, rest[0])
		if rest = rest[1:]; !filepath.IsLocal(next) {
			return true
		}
		if t.real[next] {
			real = next
			continue
		}
		target, err := os.Readlink(t.root.Name() + "/" + next) // none of its parent directories is a link
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return false
		case err != nil: // it is not a link
			real = next
		case filepath.VolumeName(target) != "" || path.IsAbs(filepath.ToSlash(target)):
			return true
		default:
			rest = append(strings.Split(filepath.ToSlash(target), "/"), rest...)
			links++
		}
	}
	return false
}
