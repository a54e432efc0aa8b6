// Package extract copies the files that a task has left to this machine.
//
// The program of the task has chosen every name, mode and link, so the tar is hostile. Nothing is
// written outside the destination, no link inside the destination is followed, and no link is
// created that leads out of the copied files. What can't be copied under these rules is an error,
// after everything else has been copied.
package extract

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// maxLinks is how many links are followed for one path, as by Linux.
const maxLinks = 40

// The entries of an archive may take maxIndex bytes of memory. Each entry counts as entrySize plus the length of its names.
const (
	maxIndex  = 1 << 30
	entrySize = 400
)

// Archive is the tar of a task's outputs.
type Archive struct {
	source  Source
	targets []*Target
	entries []entry
	byName  map[string]int // the index of the last entry with each name
	placed  map[string]int // with several targets, the index of the file or link that was copied to each absolute local path
	room    int            // the bytes that further entries may take
	memory  int64          // the bytes that the content of further files may take
}

// entry is an entry of the tar.
type entry struct {
	// Header has absolute and clean paths in the container as Name and, for a hard link, as Linkname.
	*tar.Header
	index   int
	content content // of a regular file or a hard link
}

// content is the content of a regular file.
type content struct {
	index int // the index of the tar entry that carries the content
	size  int64
	held  bool // the content is in the field data; otherwise it went only to the targets that asked for it
	data  []byte
}

// add adds the next entry of the tar. It reads the content of a file if that fits into memory.
func (a *Archive) add(h *tar.Header, data io.Reader) (e entry, err error) {
	if a.room -= entrySize + len(h.Name) + len(h.Linkname); a.room < 0 {
		return e, errors.New("the tar has too many files, or too long names: keep fewer, or pack them into one file in the task")
	}
	for record := range h.PAXRecords {
		if strings.HasPrefix(record, "GNU.sparse.") { // a few bytes could fill the disk
			return e, fmt.Errorf("read the tar: %q is a sparse file", h.Name)
		}
	}
	// The strings of a header may be parts of much larger records, which must not stay in memory.
	h = &tar.Header{Typeflag: h.Typeflag, Name: strings.Clone(h.Name), Linkname: strings.Clone(h.Linkname), Size: h.Size, Mode: h.Mode, Uid: h.Uid, Gid: h.Gid, ModTime: h.ModTime}
	if h.Name, err = absolute(a.source.Dir, h.Name); err != nil {
		return e, err
	}
	e = entry{Header: h, index: len(a.entries)}
	switch h.Typeflag {
	case tar.TypeReg:
		e.content = content{index: e.index, size: h.Size, held: h.Size <= a.memory}
		if e.content.held {
			e.content.data, a.memory = make([]byte, h.Size), a.memory-h.Size
			if _, err := io.ReadFull(data, e.content.data); err != nil {
				return e, fmt.Errorf("read the tar: %q: %w", h.Name, err)
			}
		}
	case tar.TypeLink:
		if h.Linkname, err = absolute(a.source.Dir, h.Linkname); err != nil {
			return e, err
		}
		e = a.linked(e)
	}
	a.byName[h.Name] = e.index
	a.entries = append(a.entries, e)
	return e, nil
}

// absolute returns the path in the container for a name in the tar.
func absolute(dir, name string) (string, error) {
	clean := path.Join("/", name)
	if path.IsAbs(name) || clean == "/" || slices.Contains(strings.Split(name, "/"), "..") {
		return "", fmt.Errorf("the tar has an entry %q outside of its directory, so nothing was copied", name)
	}
	return path.Join(dir, clean), nil
}

// linked gives a hard link the content of its target, so that it can be copied without the target. A hard link to a symbolic link becomes a
// symbolic link.
func (a *Archive) linked(e entry) entry {
	i, found := a.byName[e.Linkname]
	if !found {
		e.Typeflag = tar.TypeFifo // any type that is not copied
		return e
	}
	switch first := a.entries[i]; first.Typeflag {
	case tar.TypeReg:
		e.content = first.content
	case tar.TypeLink:
		e.content, e.Linkname = first.content, first.Linkname
	case tar.TypeSymlink:
		e.Typeflag, e.Linkname = tar.TypeSymlink, first.Linkname
	default:
		e.Typeflag = tar.TypeFifo
	}
	return e
}

// Selection is a file or directory of an archive.
type Selection struct {
	// Path is where it is in the container, without links; "/" for the whole archive.
	Path string
	// IsDir is false for a regular file.
	IsDir bool

	archive *Archive
	name    string   // the last element of the path that was asked for; empty for the whole archive
	inside  []string // the paths to which its links may lead
	entries []entry
}

// Select returns what is at an absolute and clean path, or with "/" everything. It follows links in
// the path as far as the archive has their targets. The error wraps fs.ErrNotExist if there is nothing.
func (a *Archive) Select(from string) (*Selection, error) {
	if from == "/" {
		return &Selection{Path: "/", IsDir: true, archive: a, inside: a.source.Outputs, entries: a.entries}, nil
	}
	real := a.resolve(from)
	s := &Selection{Path: real, IsDir: true, archive: a, name: path.Base(from), inside: []string{real}}
	if i, found := a.byName[real]; found && a.entries[i].Typeflag != tar.TypeDir {
		s.IsDir, s.entries = false, a.entries[i:i+1]
		if kind := a.entries[i].Typeflag; kind != tar.TypeReg && kind != tar.TypeLink {
			s.entries = nil
		}
	} else {
		for _, e := range a.entries {
			if Within(e.Name, real) {
				s.entries = append(s.entries, e)
			}
		}
	}
	switch {
	case len(s.entries) > 0:
		return s, nil
	case real != from:
		return nil, notExist(fmt.Sprintf("%s is a link to %q, which is not among its outputs", from, real))
	}
	return nil, notExist("its outputs contain no file or directory " + from)
}

// notExist is fs.ErrNotExist with a message of its own.
type notExist string

func (n notExist) Error() string      { return string(n) }
func (notExist) Is(target error) bool { return target == fs.ErrNotExist }

// resolve follows the links of the archive in a path. After too many it returns the path of a link.
func (a *Archive) resolve(p string) string {
	real, rest := "/", strings.Split(p, "/")
	for links := 0; len(rest) > 0; {
		next := path.Join(real, rest[0])
		rest = rest[1:]
		i, found := a.byName[next]
		if !found || a.entries[i].Typeflag != tar.TypeSymlink {
			real = next
			continue
		}
		if links++; links > maxLinks {
			return next
		}
		target := a.entries[i].Linkname
		if path.IsAbs(target) {
			real = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return real
}

// Within reports whether the absolute and clean path p is dir or is inside it.
func Within(p, dir string) bool { return dir == "/" || strings.HasPrefix(p+"/", dir+"/") }

// below returns p relative to the directory top, which must contain it. It returns "." if the two are equal.
func below(p, top string) string { return path.Join(".", strings.TrimPrefix(p, top)) }

var errKind = errors.New("it is not a file, directory or link")

// firstName returns the same path for all names of one regular file.
func (e entry) firstName() string {
	if e.Typeflag == tar.TypeLink {
		return e.Linkname
	}
	return e.Name
}
