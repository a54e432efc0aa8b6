package extract

import (
	"archive/tar"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"ecs/internal/lazy"
)

const onWindows = runtime.GOOS == "windows"

// specialOnWindows matches the names that Windows refuses or gives another meaning: a backslash
// separates directories, a colon names a drive or a hidden stream of a file, a dot or space at the
// end is dropped, and names such as NUL and COM1.txt are devices.
var specialOnWindows = lazy.Regexp(`(?i)[\x00-\x1f\\:<>"|?*]|[. ]$|^(con|prn|aux|nul|conin\$|conout\$|(com|lpt)[0-9¹²³]) *(\.|$)`)

// possibleOnWindows reports whether a path from a container means the same on Windows.
func possibleOnWindows(p string) bool {
	return !slices.ContainsFunc(strings.Split(p, "/"), func(name string) bool {
		return name != "." && name != ".." && specialOnWindows().MatchString(name)
	})
}

// mayIgnoreCase enables the check in tree.claim. It is false on Linux, where the check would mistake two hard links whose names differ in
// case for a collision. It is a variable for tests.
var mayIgnoreCase = runtime.GOOS != "linux"

// claim returns an error if an entry would replace an earlier one with another name. The usual file
// systems of macOS and Windows take Makefile and makefile for one file, and macOS also ignores how
// an accent is encoded. Only the file system can tell whether it does so.
func (t *tree) claim(to string, e entry) error {
	if !mayIgnoreCase {
		return nil
	}
	folded := strings.ToLower(strings.ToUpper(norm.NFD.String(to)))
	first, taken := t.claimed[folded]
	if !taken {
		t.claimed[folded] = to
	}
	if !taken || first == to || e.Typeflag == tar.TypeLink && t.files[e.firstName()] == first {
		return nil
	}
	earlier, err := t.root.Lstat(first)
	if err != nil || earlier.IsDir() && e.Typeflag == tar.TypeDir { // two directories are merged
		return nil
	}
	if there, err := t.root.Lstat(to); err == nil && os.SameFile(earlier, there) {
		return fmt.Errorf("this file system takes it for the same file as %q", first)
	}
	return nil
}

// claimAmongTargets returns an error if an entry would replace a different file or link that another
// target has copied from the same archive. Directories are merged.
func (t *tree) claimAmongTargets(to string, e entry) error {
	a := t.from.archive
	if len(a.targets) < 2 {
		return nil
	}
	local, err := filepath.Abs(filepath.Join(t.root.Name(), to))
	if err != nil {
		return err
	}
	if index, taken := a.placed[local]; taken && !t.repeats(to, a.entries[index], e) {
		return fmt.Errorf("%q would replace the copy of %q: give each --output a local path of its own", e.Name, a.entries[index].Name)
	}
	if e.Typeflag != tar.TypeDir {
		a.placed[local] = e.index
	}
	return nil
}

// repeats reports whether nothing is lost if an entry replaces the copy of an earlier one.
func (t *tree) repeats(to string, earlier, e entry) bool {
	switch {
	case earlier.Name == e.Name:
		return true
	case earlier.Typeflag == tar.TypeSymlink:
		return e.Typeflag == tar.TypeSymlink && e.Linkname == earlier.Linkname
	}
	return (e.Typeflag == tar.TypeReg || e.Typeflag == tar.TypeLink) && t.hasContent(to, e)
}
