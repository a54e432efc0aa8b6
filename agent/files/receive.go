// Package files receives the input files that a caller sends for a task. They travel as a tar, which is not trusted.
// Receive checks the tar while it arrives, so that the caller learns at once why it is refused. The memory that Receive
// uses does not depend on the size of the files.
//
// A small tar is part of the request and of the Raft log (files_tar). The caller sends a large one afterwards
// (await_files), and a control node forwards it to the agent of the current attempt. In both cases the agent checks and
// stores the tar, and links it into the container's /.ecs. ecs-init unpacks it, and makes the program's user the owner
// of the files. If the stored tar is damaged, the attempt ends as interrupted before its program starts.
package files

import (
	"archive/tar"
	"bufio"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"ecs/agent/runtime/container/initwire"
	"ecs/internal/task"
)

const (
	buffer  = 256 << 10
	maxPath = 4095
)

// Refused is the error for a tar that is not acceptable. Its text is shown to the caller.
type Refused struct{ Reason string }

// Error implements error.
func (r *Refused) Error() string { return r.Reason }

func refused(format string, args ...any) error { return &Refused{fmt.Sprintf(format, args...)} }

// ErrDiskFull means that the files would fill the disk.
var ErrDiskFull = errors.New("the disk of the task's node has no space for the files")

// Limits are the maximum size of a tar in bytes, and its maximum number of entries.
type Limits struct {
	Bytes   int64
	Entries int
}

// InputLimits returns the limits of a task.
func InputLimits() Limits { return Limits{Bytes: task.MaxSentBytes, Entries: task.MaxSentEntries} }

// Receive stores a tar in a new file in dir and returns its path. The tar may be compressed with
// gzip; the file is not. Receive reads from until its end. The file's name ends with its checksum,
// for Verify.
// After an error there is no file. The error is a *Refused or ErrDiskFull, or comes from the
// reader or the disk.
func Receive(ctx context.Context, dir string, from io.Reader, l Limits, space Space) (name string, err error) {
	created, err := os.CreateTemp(dir, "files-")
	if err != nil {
		return "", err
	}
	f := newTarFile(ctx, created, space)
	sum := newChecksum()
	out := bufio.NewWriterSize(io.MultiWriter(f, sum), buffer)
	arriving := &source{from: from, left: l.Bytes}
	if err = store(out, arriving, l, &f.size.Inodes); err != nil {
		err = cmp.Or(arriving.err, err) // the tar ended because of the sender's error
	} else {
		err = out.Flush()
	}
	name = f.Name() + suffixOf(sum)
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), name)
	}
	if err != nil {
		return "", errors.Join(err, os.Remove(f.Name()))
	}
	return name, nil
}

// store checks a tar while it copies it. It counts the entries as they arrive.
func store(out io.Writer, from io.Reader, l Limits, entries *int64) error {
	start := bufio.NewReader(from)
	from = start
	// These are gzip's magic number and its only method. An error of Peek comes again with the next read.
	if magic, _ := start.Peek(3); string(magic) == "\x1f\x8b\x08" {
		plain, err := gzip.NewReader(start)
		if err != nil {
			return damaged(err)
		}
		from = &source{from: decompressed{plain}, left: l.Bytes}
	}
	if err := check(io.TeeReader(from, out), l, entries); err != nil {
		return err
	}
	// Some programs fill the last block of a tar, and gzip has its checksum at the end.
	_, err := io.Copy(io.Discard, from)
	return err
}

// decompressed reports the errors of gzip as faults of the tar.
type decompressed struct{ from io.Reader }

func (d decompressed) Read(p []byte) (int, error) {
	n, err := d.from.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = damaged(err)
	}
	return n, err
}

func damaged(err error) error { return refused("what arrived is not a complete gzip file: %v", err) }

// source is the tar as it arrives.
type source struct {
	from io.Reader
	left int64
	err  error // what went wrong, except for the end
}

func (s *source) Read(p []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	n, err := s.from.Read(p)
	if s.left -= int64(n); s.left < 0 {
		err = refused("the tar is too big")
	}
	if err != nil && !errors.Is(err, io.EOF) {
		s.err = err
	}
	return n, err
}

// check reads a tar to its end.
func check(from io.Reader, l Limits, entries *int64) error {
	in, left := tar.NewReader(from), l.Bytes
	for ; ; *entries++ {
		h, err := in.Next()
		switch {
		case errors.Is(err, io.EOF) && *entries == 0:
			return refused("the tar is empty")
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, tar.ErrHeader), errors.Is(err, io.ErrUnexpectedEOF):
			return refused("what arrived is not a complete tar: %v", err)
		case err != nil:
			return err
		case *entries == int64(l.Entries):
			return refused("the tar has more than %d entries", l.Entries)
		}
		// A sparse file is longer than its part of the tar.
		if left -= h.Size; left < 0 {
			return refused("the files are too big")
		}
		if err := checkEntry(h); err != nil {
			return err
		}
	}
}

func checkEntry(h *tar.Header) error {
	names := []string{h.Name}
	switch h.Typeflag {
	case tar.TypeXGlobalHeader:
		return nil // git archive writes one
	case tar.TypeReg, tar.TypeGNUSparse, tar.TypeDir, tar.TypeSymlink:
	case tar.TypeLink:
		names = append(names, h.Linkname)
	default:
		return refused("%q is neither a file nor a directory or link", h.Name)
	}
	if name, given := h.PAXRecords[initwire.NameRecord]; given && (name != path.Base(name) || slices.Contains([]string{".", "..", "/"}, name)) {
		return refused("the record %s of %q must be the name of a file without a directory", initwire.NameRecord, h.Name)
	}
	for _, name := range names {
		clean := path.Join("/", name)
		switch {
		case slices.Contains(strings.Split(name, "/"), ".."):
			return refused(`%q contains ".."`, name)
		case len(clean) > maxPath:
			return refused("%.100q... is longer than %d bytes", name, maxPath)
		case clean == "/" && h.Typeflag != tar.TypeDir:
			return refused("%q is not the name of a file", name)
		}
		for _, closed := range []string{"/proc", "/sys", initwire.Dir} {
			if strings.HasPrefix(clean+"/", closed+"/") {
				return refused("%q is in %s, where a task can have no files of its own", name, closed)
			}
		}
	}
	return nil
}
