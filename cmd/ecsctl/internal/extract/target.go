package extract

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
)

// Target says what is to be copied from a tar, and where to. It serves for one call of Receive.
type Target struct {
	// From is an absolute and clean path in the container; "/" means everything.
	From string
	// To is a local path.
	To string
	// Tar, if set, is used instead of To. It receives a tar whose names begin with the last element of From, as with docker cp. If From is "/",
	// it receives the original tar. Symbolic links are passed on as the task's program has left them.
	Tar io.Writer
	// Arrived, if it is set, gets the clean local path of each entry that was copied, or was the same already.
	Arrived func(local string)

	real     string // From without links, as far as they are known
	receiver receiver
	got      map[int]bool // the indexes of the entries that the receiver has got
	stage    *stage       // the receiver, if files are created
	stream   *heldBack    // otherwise what the receiver writes to
}

// receiver takes the entries for a target.
type receiver interface {
	// accept returns the writer for an entry's content, or nil if the content is not needed. top is the path that is being copied.
	accept(e entry, top string) (io.WriteCloser, error)
	// close ends the receiver, which may be incomplete. It can be called again.
	close() error
}

func (t *Target) prepare() {
	t.real, t.got = t.From, make(map[int]bool)
	switch {
	case t.Tar != nil:
		t.stream = &heldBack{to: t.Tar}
		t.receiver = &repacker{name: path.Base(t.From), out: tar.NewWriter(t.stream), written: make(map[string]string)}
	case IsStream(t.To):
		d := &device{name: t.To}
		t.stream = &d.stream
		t.receiver = d
	default:
		t.stage = &stage{dest: t.To, has: make(map[int]bool)}
		t.receiver = t.stage
	}
}

func (t *Target) close() { _ = t.receiver.close() } // CopyTo has reported the errors that matter

func (t *Target) isWholeTar() bool { return t.Tar != nil && t.From == "/" }

// expects reports whether an entry that has just arrived is certain to be needed, and can be used at once.
func (t *Target) expects(e entry) bool {
	if !Within(e.Name, t.From) || e.Name == t.From && e.Typeflag != tar.TypeDir && e.Typeflag != tar.TypeReg {
		return false
	}
	return e.Typeflag != tar.TypeLink || t.got[e.content.index]
}

// CopyTo finishes the copy to a target. The target must have been passed to Receive, and s must be the result of Select(t.From). Missing
// parent directories of the destination are created.
//
// A file gets the name of the destination, or goes into it if that is a directory or ends with a
// separator. A directory goes into the destination under its own name, or with contentOnly becomes the
// destination. A destination that exists keeps its mode.
//
// Existing files and links are replaced, but a directory never replaces a regular file or the other way
// round. Files belong to the caller, and have no set-user-ID or set-group-ID bits.
func (s *Selection) CopyTo(ctx context.Context, t *Target, contentOnly bool) error {
	defer t.close()
	switch {
	case t.isWholeTar():
		return t.stream.flush()
	case s.IsDir && t.Tar == nil && t.stage == nil:
		return inTheWay(t.To)
	}
	if err := s.complete(ctx, t); err != nil {
		return err
	}
	if t.stage != nil {
		return s.createFiles(ctx, t, contentOnly)
	}
	if r, ok := t.receiver.(*repacker); ok {
		if err := r.out.Close(); err != nil {
			return err
		}
	}
	return errors.Join(t.stream.flush(), t.receiver.close())
}

// heldBack keeps the latest bytes of a stream until flush. So its reader never sees a header that was
// refused, and a tar that turns out to be damaged lacks its end.
type heldBack struct {
	to     io.Writer
	latest []byte
}

// Write implements io.Writer.
func (h *heldBack) Write(p []byte) (int, error) {
	const kept = 32 << 10
	if h.latest = append(h.latest, p...); len(h.latest) >= blockSize {
		older := len(h.latest) - kept
		if _, err := h.to.Write(h.latest[:older]); err != nil {
			return 0, err
		}
		h.latest = append(h.latest[:0], h.latest[older:]...)
	}
	return len(p), nil
}

func (h *heldBack) flush() error {
	if len(h.latest) == 0 {
		return nil
	}
	_, err := h.to.Write(h.latest)
	return err
}

// staysOpen is a writer whose Close does nothing, so that it can be used after the entry has ended.
type staysOpen struct{ io.Writer }

// Close implements io.Closer.
func (staysOpen) Close() error { return nil }

// repacker writes entries as a tar.
type repacker struct {
	name    string // of the top entry
	out     *tar.Writer
	written map[string]string // the name in this tar of each regular file, by its first name
}

func (r *repacker) accept(e entry, top string) (content io.WriteCloser, err error) {
	h := &tar.Header{Typeflag: e.Typeflag, Name: path.Join(r.name, below(e.Name, top)), Mode: e.Mode, Uid: e.Uid, Gid: e.Gid, ModTime: e.ModTime}
	switch e.Typeflag {
	case tar.TypeDir:
		h.Name += "/"
	case tar.TypeSymlink:
		h.Linkname = e.Linkname
	case tar.TypeReg, tar.TypeLink:
		if h.Linkname = r.written[e.firstName()]; e.Typeflag == tar.TypeReg || h.Linkname == "" {
			h.Typeflag, h.Linkname, h.Size = tar.TypeReg, "", e.content.size
			r.written[e.firstName()], content = h.Name, staysOpen{r.out}
		}
	default:
		return nil, fmt.Errorf("%q: %w", e.Name, errKind)
	}
	if err := r.out.WriteHeader(h); err != nil {
		return nil, fmt.Errorf("%q: %w", e.Name, err)
	}
	return content, nil
}

func (*repacker) close() error { return nil }

// device writes the content of one file into a device, a pipe or an open file of this process.
type device struct {
	name   string
	file   *os.File
	stream heldBack
}

func (d *device) accept(e entry, top string) (_ io.WriteCloser, err error) {
	if e.Name != top || e.Typeflag == tar.TypeDir {
		return nil, nil
	}
	if d.file != nil {
		return nil, fmt.Errorf("the tar has %q more than once", e.Name)
	}
	if d.file, err = os.OpenFile(d.name, os.O_WRONLY|os.O_APPEND, 0); err != nil {
		return nil, err
	}
	d.stream.to = d.file
	return staysOpen{&d.stream}, nil
}

func (d *device) close() error {
	if d.file == nil {
		return nil
	}
	return d.file.Close()
}

// IsStream reports whether dest is a device, a pipe or an open file of this process, which must be
// written to and not replaced.
func IsStream(dest string) bool {
	if dest == "/dev/stdout" || dest == "/dev/stderr" || strings.HasPrefix(dest, "/dev/fd/") {
		info, err := os.Stat(dest)
		return err != nil || !info.IsDir()
	}
	info, err := os.Lstat(dest)
	return err == nil && info.Mode()&(os.ModeDevice|os.ModeNamedPipe) != 0
}
