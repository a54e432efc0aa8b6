// Package tarfile has the rules for the modes, times and sizes of files that are copied into or out of a container.
// ecsctl, ecs-init and ecs-helper share them, but each opens and creates its files in its own way.
package tarfile

import (
	"archive/tar"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"time"
)

const (
	sticky = 0o1000 // the bit in a tar's mode
	// readAhead is how much of a file is read before its reported size is believed.
	readAhead = 256 << 10
	// maxUnsized limits a file that is longer than it reports, because it is held in memory and may be endless.
	maxUnsized = 16 << 20
)

// Mode returns the bits for chmod(2) that a copy gets: the permissions, and the sticky bit of a directory.
// The set-user-ID and set-group-ID bits are dropped, because the copy has another owner.
func Mode(h *tar.Header) uint32 {
	if h.Typeflag == tar.TypeDir {
		return uint32(h.Mode & (sticky | 0o777))
	}
	return uint32(h.Mode & 0o777)
}

// Time returns the modification time that a copy gets, or the zero time if the sender has set none.
func Time(h *tar.Header) time.Time {
	if h.ModTime.Unix() == 0 {
		return time.Time{}
	}
	return h.ModTime
}

// Directory is an unpacked directory whose mode and time are set last. Creating its files would change
// the time, and the mode might forbid it.
type Directory struct {
	Path    string
	Mode    uint32
	Changed time.Time
}

// Header returns the header for a directory, a regular file, or a symbolic link to target. It has the bits that Mode keeps.
func Header(name string, mode fs.FileMode, changed time.Time, target string) *tar.Header {
	// Only this format keeps fractions of a second, and make compares them.
	h := &tar.Header{Format: tar.FormatPAX, Typeflag: tar.TypeReg, Name: name, Mode: int64(mode.Perm()), ModTime: changed}
	if mode.IsDir() {
		h.Typeflag, h.Name = tar.TypeDir, cmp.Or(name, ".")+"/"
		if mode&fs.ModeSticky != 0 {
			h.Mode |= sticky
		}
	} else if target != "" {
		h.Typeflag, h.Linkname = tar.TypeSymlink, target
	}
	return h
}

// Write adds an entry for what is at path. It opens a regular file, sets the header's size, and updates its time
// unless that is zero. A file that grows afterwards is cut at that size, and one that shrinks is an error.
func Write(w *tar.Writer, h *tar.Header, path string, open func(string) (fs.File, error)) error {
	content := io.MultiReader()
	if h.Typeflag == tar.TypeReg {
		file, err := open(path)
		if err != nil {
			return err
		}
		defer file.Close()
		if content, err = measure(file, h, path); err != nil {
			return err
		}
	}
	if err := w.WriteHeader(h); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	_, err := io.CopyN(w, content, h.Size)
	if err == io.EOF {
		return fmt.Errorf("%s became shorter while it was read", path)
	}
	return err
}

// measure completes the header, and returns the content. Files in /proc report too small a size, and those in /sys
// too large a one, so it reads until the file ends or the reported size is plausible.
func measure(file fs.File, h *tar.Header, path string) (io.Reader, error) {
	var pieces []io.Reader
	for h.Size <= maxUnsized {
		info, err := file.Stat() // before reading, so that a file that shrinks is not mistaken for one in /proc
		if err != nil {
			return nil, err
		}
		if !h.ModTime.IsZero() {
			h.ModTime = info.ModTime()
		}
		piece, err := io.ReadAll(io.LimitReader(file, readAhead))
		pieces, h.Size = append(pieces, bytes.NewReader(piece)), h.Size+int64(len(piece))
		plausible := info.Size() >= max(h.Size, readAhead)
		if plausible {
			h.Size = info.Size()
		}
		if plausible || len(piece) < readAhead || err != nil {
			return io.MultiReader(append(pieces, file)...), err
		}
	}
	return nil, fmt.Errorf("%s is longer than its size says: copy it to an ordinary file first", path)
}
