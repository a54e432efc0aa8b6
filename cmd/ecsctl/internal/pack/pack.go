// Package pack makes the tar of the local files that a task gets.
//
// The tar is the same whatever its size and however it is sent. It preserves times, modes, empty directories and links. Links inside a
// directory are followed only if the caller asks, because a cloned repository must not be able to send the user's other files.
package pack

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"unicode"
)

const onWindows = runtime.GOOS == "windows"

// Files are the files, directories and links for one task, in an order in which a directory comes
// before what it contains. Their content is read each time that they are written.
type Files struct {
	// Bytes is the size of all content.
	Bytes int64
	// Skipped are the local names of pipes, sockets, devices and junctions, which are not sent.
	Skipped []string
	// LeadingOut are the links that are sent although they lead out of their directory, each as
	// "name -> target".
	LeadingOut []string

	followLinks bool
	all         []entry
	single      map[string]string // the source of each destination for which a single file was named
	replaced    []string          // the single files that have the same destination as a later file
}

// entry is a file, directory or link.
type entry struct {
	src, dst string
	info     fs.FileInfo // of src; for a link that is followed, of its file
	mode     fs.FileMode // permissions
	link     string      // a symbolic link's target
	name     string      // the file's name in case dst turns out to be a directory; empty: dst is its full path
}

// Source is a local file or directory, and where it goes in the container.
type Source struct {
	Src, Dst string
	Mode     fs.FileMode // 0: that of Src
}

// Parse parses SRC:DST[:mode].
func Parse(value string) (s Source, err error) {
	s.Src, s.Dst, s.Mode, err = split(value, onWindows)
	return s, err
}

// String is the opposite of Parse.
func (s Source) String() string {
	if s.Mode == 0 {
		return s.Src + ":" + s.Dst
	}
	return fmt.Sprintf("%s:%s:%04o", s.Src, s.Dst, uint32(s.Mode))
}

// New returns an empty set of files. followLinks is as for Find.
func New(followLinks bool) *Files {
	return &Files{followLinks: followLinks, single: make(map[string]string)}
}

// Find looks up the files for values of the form SRC:DST[:mode].
//
// A directory's content goes into DST. A file becomes DST, or goes into it if DST ends with a slash
// or is a directory in the container. SRC is followed if it is a link. With followLinks, a link
// that leads out of its directory to a regular file is sent as that file. A later value
// replaces the files of an earlier one.
func Find(values []string, followLinks bool) (*Files, error) {
	found := New(followLinks)
	var err error
	for _, value := range values {
		source, failed := Parse(value)
		if failed == nil {
			failed = found.Add(source)
		}
		if failed != nil {
			err = errors.Join(err, fmt.Errorf("--file %s: %w", value, failed))
		}
	}
	return found, err
}

// Named looks up one file or directory, for a tar in which it has the given name. With the name "."
// the tar has only a directory's content. src is followed if it is a link.
func Named(src, name string) (*Files, error) {
	found := New(false)
	info, err := os.Stat(src)
	switch {
	case err != nil:
		return nil, err
	case info.Mode().IsRegular():
		return found, found.addEntry(entry{src: src, dst: name, info: info}, 0)
	case !info.IsDir():
		return nil, fmt.Errorf("%s is not a regular file or a directory", src)
	}
	if err := found.addDirectory(src, name, 0); err != nil {
		return nil, err
	}
	if name == "." {
		found.all = found.all[1:]
	}
	return found, nil
}

// Len returns the number of files, directories and links.
func (f *Files) Len() int { return len(f.all) }

// IsPlain reports whether there are at most the given number of regular files, and nothing else except their parent directories.
func (f *Files) IsPlain(most int) bool {
	for i, e := range f.all {
		if e.info.IsDir() && i+1 < len(f.all) && strings.HasPrefix(f.all[i+1].dst, strings.TrimSuffix(e.dst, "/")+"/") {
			continue
		}
		if most--; most < 0 || !e.info.Mode().IsRegular() {
			return false
		}
	}
	return true
}

// Add looks up the files of one source, as Find does.
func (f *Files) Add(s Source) error {
	src, dst, mode := s.Src, s.Dst, s.Mode
	info, err := os.Stat(src)
	switch {
	case err != nil:
		return err
	case info.IsDir():
		return f.addDirectory(src, path.Clean(dst), mode)
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file", src)
	}
	e := entry{src: src, dst: path.Clean(dst), info: info, name: filepath.Base(src)}
	if strings.HasSuffix(dst, "/") || strings.HasSuffix(dst, "/.") || e.dst == "/" {
		e.dst, e.name = path.Join(dst, e.name), ""
	}
	if earlier, taken := f.single[e.dst]; taken && earlier != src {
		f.replaced = append(f.replaced, earlier)
	}
	f.single[e.dst] = src
	return f.addEntry(e, mode)
}

func (f *Files) addDirectory(src, dst string, mode fs.FileMode) error {
	dir, err := filepath.EvalSymlinks(src) // WalkDir does not follow a link
	if err != nil {
		return err
	}
	// With the separator, WalkDir also enters a junction on Windows, which EvalSymlinks leaves as it is.
	return filepath.WalkDir(dir+string(filepath.Separator), func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		below, err := filepath.Rel(dir, name)
		if err != nil {
			return err
		}
		e := entry{src: name, dst: path.Join(dst, filepath.ToSlash(below)), info: info}
		switch info.Mode().Type() {
		case 0, fs.ModeDir:
		case fs.ModeSymlink:
			if err := f.readLink(&e, dir, below); err != nil {
				return err
			}
		default:
			f.Skipped = append(f.Skipped, name)
			return nil
		}
		return f.addEntry(e, mode)
	})
}

// readLink fills in the entry for a symbolic link. The parameter below is the link's path relative to dir.
func (f *Files) readLink(e *entry, dir, below string) (err error) {
	if e.link, err = os.Readlink(e.src); err != nil {
		return err
	}
	e.link = filepath.ToSlash(e.link)
	out := path.IsAbs(e.link) || filepath.VolumeName(e.link) != "" || !filepath.IsLocal(filepath.Join(filepath.Dir(below), e.link))
	if real, err := filepath.EvalSymlinks(e.src); err == nil && !out { // it may lead out through other links
		inside, err := filepath.Rel(dir, real)
		out = err != nil || !filepath.IsLocal(inside)
	}
	if !out {
		return nil
	}
	if info, err := os.Stat(e.src); f.followLinks && err == nil && info.Mode().IsRegular() {
		e.info, e.link = info, ""
		return nil
	}
	f.LeadingOut = append(f.LeadingOut, e.src+" -> "+e.link)
	return nil
}

// addEntry adds an entry. mode replaces the permissions of a regular file unless it is 0.
func (f *Files) addEntry(e entry, mode fs.FileMode) error {
	for _, closed := range []string{"/proc", "/sys", "/.ecs"} {
		if strings.HasPrefix(e.dst+"/", closed+"/") {
			return fmt.Errorf("a task can't have files of its own in %s", closed)
		}
	}
	if e.mode = permissions(e.info.Mode(), onWindows); e.info.Mode().IsRegular() {
		f.Bytes += e.info.Size()
		if mode != 0 {
			e.mode = mode
		}
	}
	f.all = append(f.all, e)
	return nil
}

// permissions returns the permissions that a local file gets in the container. Windows knows only
// whether a file is read-only, so everything from there is executable, as in docker build.
func permissions(local fs.FileMode, windows bool) fs.FileMode {
	switch {
	case !windows:
		return local.Perm()
	case local.IsRegular() && local&0o200 == 0:
		return 0o555
	}
	return 0o755
}

// split splits SRC:DST[:mode]. DST is absolute, so SRC may contain colons or a drive letter. A mode of 0 means
// that of SRC.
func split(value string, windows bool) (src, dst string, mode fs.FileMode, err error) {
	src, dst, ok := strings.CutLast(value, ":/")
	if !ok || src == "" {
		return "", "", 0, errors.New("want SRC:DST or SRC:DST:mode, with an absolute DST")
	}
	if windows && len(src) == 1 && unicode.IsLetter(rune(src[0])) { // as in C:/data, where DST is missing
		return "", "", 0, fmt.Errorf(`%s: is a drive, so DST is missing; write .\%[1]s for a file of that name`, src)
	}
	dst = "/" + dst
	name, octal, given := strings.CutLast(dst, ":")
	if !given || strings.Contains(octal, "/") {
		return src, dst, 0, nil
	}
	mode, ok = parseMode(octal)
	if !ok {
		return "", "", 0, fmt.Errorf("the mode %q is not one like 0644; if it is a part of the name, "+
			"write %s:0644 for a file or %[2]s/ for a directory", octal, dst)
	}
	return src, name, mode, nil
}

// parseMode parses the permissions at the end of a destination. A name may end with a colon and digits too, as in
// log-12:30 or host:443. So an unusual mode counts only in its full form with a leading 0, such as 0030.
func parseMode(octal string) (mode fs.FileMode, ok bool) {
	bits, err := strconv.ParseUint(octal, 8, 32)
	if err != nil || bits == 0 || bits > uint64(fs.ModePerm) {
		return 0, false
	}
	owner, others := bits>>6, (bits>>3|bits)&7
	isUsual := owner&4 != 0 && others&^owner == 0 // the owner may read, and do all that others may
	return fs.FileMode(bits), isUsual || len(octal) >= len("0644")
}
