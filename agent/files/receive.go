// Package files receives the input files that a caller sends for a task. The files arrive as a tar, which is not
// trusted. Receive checks the tar while it arrives, so that the caller learns at once if the tar is refused, and why.
// The memory that Receive uses does not depend on the size of the files.
//
// The tar reaches the agent in one of two ways:
//
//   - A small tar is part of the task's request (files_tar), and is therefore stored in the Raft log.
//   - A large tar is sent after the request (await_files). A control node forwards it to the agent that runs the task.
//
// The agent checks and stores the tar, and links it into the container's directory /.ecs. There ecs-init unpacks it and
// makes the program's user the owner of the files. If the stored tar is damaged, the attempt ends as interrupted before
// its program starts.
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

	"ecs/agent/disk"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/task"
)

const (
	buffer  = 256 << 10
	maxPath = 4095
)

// Refused is the error for a tar of input files that is invalid or exceeds a limit. Its text is shown to the user who
// sent the files.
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

// InputLimits returns the limits for the input files of a task.
func InputLimits() Limits { return Limits{Bytes: task.MaxSentBytes, Entries: task.MaxSentEntries} }

// Tar is a stored archive of a task's input files. The zero value stands for no archive.
type Tar struct {
	// Path is the archive's file. Its name ends with its checksum, which Verify uses.
	Path string
	// reservation holds the disk space for the files that will be unpacked. It is nil for a small archive.
	reservation *disk.Reservation
}

// Remove deletes the archive, and releases the disk space that was reserved for unpacking it. Call it once the files
// are unpacked, or are no longer needed.
func (t Tar) Remove() error {
	if t.reservation != nil {
		defer t.reservation.Release()
	}
	return os.Remove(t.Path)
}

// Receive reads a tar until the reader ends, and stores it in a new file in dir. The tar may be compressed with gzip,
// but it is stored uncompressed. The caller must remove the returned Tar.
//
// After an error, no file is left. The error is a *Refused or ErrDiskFull, or it comes from the reader or the disk.
func Receive(ctx context.Context, dir string, from io.Reader, l Limits, space Space) (Tar, error) {
	created, err := os.CreateTemp(dir, "files-")
	if err != nil {
		return Tar{}, err
	}
	f := newTarFile(ctx, created, space)
	sum := newChecksum()
	out := bufio.NewWriterSize(io.MultiWriter(f, sum), buffer)
	arriving := &limitedReader{from: from, left: l.Bytes}
	if err = store(out, arriving, l, &f.size.Inodes); err != nil {
		// Prefer the error from reading the sender's data, because that error explains why the tar ended early.
		err = cmp.Or(arriving.err, err)
	} else {
		err = out.Flush()
	}
	name := f.Name() + suffixOf(sum)
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), name)
	}
	if err != nil {
		incomplete := Tar{Path: f.Name(), reservation: f.reservation}
		return Tar{}, errors.Join(err, incomplete.Remove())
	}
	return Tar{Path: name, reservation: f.reservation}, nil
}

// store copies a tar to out, and decompresses it if it is gzipped. It fails if the tar is invalid, exceeds the limits
// in l, or has an entry that is not allowed. It increments *entries for each entry that arrives.
func store(out io.Writer, from io.Reader, l Limits, entries *int64) error {
	start := bufio.NewReader(from)
	from = start
	// A gzip file begins with these bytes: its magic number, and the code for deflate compression. An error from Peek
	// can be ignored, because the next read returns it again.
	if magic, _ := start.Peek(3); string(magic) == "\x1f\x8b\x08" {
		plain, err := gzip.NewReader(start)
		if err != nil {
			return damaged(err)
		}
		from = &limitedReader{from: gzipReader{plain}, left: l.Bytes}
	}
	if err := check(io.TeeReader(from, out), l, entries); err != nil {
		return err
	}
	// Read the rest of the input. Some programs pad a tar to a full block, and gzip has its checksum at the end.
	_, err := io.Copy(io.Discard, from)
	return err
}

// gzipReader wraps a gzip reader, and turns its errors into *Refused errors.
type gzipReader struct{ from io.Reader }

func (d gzipReader) Read(p []byte) (int, error) {
	n, err := d.from.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = damaged(err)
	}
	return n, err
}

func damaged(err error) error { return refused("what arrived is not a complete gzip file: %v", err) }

// limitedReader reads an arriving tar, and fails once the tar exceeds its size limit.
type limitedReader struct {
	from io.Reader
	left int64
	err  error // err is the first error other than io.EOF.
}

func (s *limitedReader) Read(p []byte) (int, error) {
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

// check reads a tar to its end, and refuses it if it exceeds a limit or has an entry that is not allowed.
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
		// Limiting the size of the tar is not enough, because a sparse file is larger unpacked than in the tar. So the
		// sum of the file sizes is limited too.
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
		return nil // A global header is allowed, because git archive writes one.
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
