// Package folder decides where the files of a batch's items go on this machine. It keeps every item
// inside the directory that the user has named and apart from the other items, and keeps the results of two runs
// from being mixed. It deletes only results, and only if the user asks for that.
package folder

import (
	"cmp"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/batch/pattern"
	"ecs/cmd/ecsctl/batch/table"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/lazy"
)

// Limits on the name of an item's results, in bytes. They are those of the usual file systems.
const (
	maxElement = 255
	maxPath    = 1024
)

var (
	isURL      = lazy.Regexp(`^[a-zA-Z][a-zA-Z0-9+.-]+://`)
	isNumbered = lazy.Regexp(`^\d{6}$`)
)

// folder is the LOCAL of one --output PATH:LOCAL.
type folder struct {
	local string          // as the user has written it
	base  string          // the directory that no item leaves
	below pattern.Pattern // an item's path in it, with slashes
	names []string        // the columns in below, and "" for the line; none if the items are numbered

	// Survey sets these. The names are relative to base.
	record *record
	taken  []string // the named places of the run that have files without an entry
	strays []string // the other names without an entry that fit the pattern
}

func parse(local string) folder {
	slashed := filepath.ToSlash(local)
	at := 0
	for element := range strings.SplitAfterSeq(slashed, "/") {
		// A directory may have braces in its own name, as those that Windows names after a GUID do.
		if names := pattern.Names(element); slices.Contains(names, "") || len(names) > 0 && !exists(local[:at+len(element)]) {
			f := folder{local: local, base: cmp.Or(local[:at], "."+string(filepath.Separator)), names: pattern.Names(slashed[at:])}
			f.below, _ = pattern.ForCells(slashed[at:], f.names, nil) // it knows all names
			return f
		}
		at += len(element)
	}
	return folder{local: local, base: local}
}

func exists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}

// place returns where the files of an item go. The path ends with a separator if it has to be a directory.
func (f folder) place(index int, v pattern.Values) (string, error) {
	if len(f.names) == 0 {
		return filepath.Join(f.base, fmt.Sprintf("%06d", index)) + string(filepath.Separator), nil
	}
	v, err := f.choose(v)
	if err != nil {
		return "", err
	}
	name := f.below.FillWith(v, asPath)
	wantsDirectory := strings.HasSuffix(f.below.FillWith(v, func(string) string { return "x" }), "/")
	if wantsDirectory {
		name = strings.TrimSuffix(name, "/")
	}
	local, err := filepath.Localize(name)
	if first, _, _ := strings.Cut(name, "/"); err != nil || name == "." || strings.EqualFold(first, recordName) {
		return "", fmt.Errorf("%q is not possible as a name in %s: %s", cli.Shorten(f.below.Fill(v), 80), f.base, otherNames)
	}
	if len(name) > maxPath || slices.ContainsFunc(strings.Split(name, "/"), func(element string) bool { return len(element) > maxElement }) {
		return "", fmt.Errorf("%q is too long for the name of a file: %s", cli.Shorten(name, 80), otherNames)
	}
	if wantsDirectory {
		local += string(filepath.Separator)
	}
	return f.base + local, nil
}

const otherNames = "name the results after something else, or leave out the braces to number them"

// choose returns the values that the folder needs, under its own spelling of their names.
func (f folder) choose(v pattern.Values) (pattern.Values, error) {
	chosen := pattern.Values{Line: v.Line, Columns: f.names, Cells: make([]string, len(f.names))}
	for i, name := range f.names {
		switch at := table.Match(v.Columns, name); {
		case name == "" && v.Line == "":
			return v, fmt.Errorf("the item has no line that {} could stand for: %s", otherNames)
		case name == "":
		case len(v.Columns) == 0:
			return v, fmt.Errorf("{%s} stands for a cell of --table, but the item has none: write {} for its line, or create the directory first if that is its name", name)
		case len(at) == 0:
			return v, fmt.Errorf("the item has no cell {%s}: a batch keeps only the columns that its command line has named, which are %s", name, pattern.List(v.Columns))
		default:
			chosen.Cells[i] = v.Cells[at[0]]
		}
	}
	return chosen, nil
}

// asPath turns a value into a relative path. Like tar, it drops a leading / or ../. A URL becomes
// a single name, because the pages of a site would otherwise lie inside each other.
func asPath(value string) string {
	if strings.Contains(value, "://") && isURL().MatchString(value) {
		return url.QueryEscape(value)
	}
	return path.Clean("/" + filepath.ToSlash(value[len(filepath.VolumeName(value)):]))[1:]
}

// checkWay refuses a place that is reached through a link, which the files of an earlier item may have brought.
func (f folder) checkWay(place string) error {
	if len(f.names) == 0 {
		return nil // no task can create anything directly in base
	}
	at := f.base
	for element := range strings.SplitSeq(strings.TrimPrefix(place, f.base), string(filepath.Separator)) {
		at += element
		info, err := os.Lstat(at)
		if err != nil {
			break // nothing is there, or the copy will say what is wrong
		}
		if info.Mode().Type()&^fs.ModeDir != 0 {
			return fmt.Errorf("%s is a link or a special file, so the results might end up elsewhere: remove it, or name another directory", at)
		}
		at += string(filepath.Separator)
	}
	return nil
}

// shape returns a test for whether a place, relative to base, could be that of one of the folder's items.
func (f folder) shape() func(place string) bool {
	if len(f.names) == 0 {
		return func(string) bool { return true }
	}
	fits := f.fits()
	return func(place string) bool { return isNumbered().MatchString(place) || fits(place) }
}

// fits returns a test for whether a name, relative to base, fits the pattern.
func (f folder) fits() func(name string) bool {
	quote := func(text string) string { return regexp.QuoteMeta(strings.ToValidUTF8(text, "\uFFFD")) }
	expression := strings.TrimSuffix(f.below.Join(quote, func(string) string { return ".*" }), "/")
	return regexp.MustCompile("(?s)^" + expression + "$").MatchString
}

// create makes base, and returns an error if nothing can be written there.
func (f folder) create() error {
	if err := os.MkdirAll(f.base, 0o777); err != nil {
		return err
	}
	probe, err := os.MkdirTemp(f.base, ".ecsctl")
	if err != nil {
		return err
	}
	return os.Remove(probe)
}
