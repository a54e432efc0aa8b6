package main

import (
	"archive/tar"
	"bufio"
	"errors"
	"io"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
	"ecs/internal/tarfile"
)

// unpackBuffer is how much of the tar is read, and of a file written, at once.
const unpackBuffer = 256 << 10

// unpack creates the files of the tar that the agent has put into its directory. Their names
// are below the root directory. The agent has checked the names and that there are only files,
// directories and links.
func (m maker) unpack() error {
	debug.SetGCPercent(100) // there may be very many files
	fd, err := syscall.Open(initwire.Dir+"/"+initwire.Tar, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return badFile("open the files that were sent", err)
	}
	defer syscall.Close(fd)
	in := tar.NewReader(bufio.NewReaderSize(descriptor(fd), unpackBuffer))
	buf := make([]byte, unpackBuffer)
	var directories []tarfile.Directory
	for {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return badFile("read the files that were sent", err)
		}
		h.Name = filepath.Join("/", h.Name)
		if h.Typeflag == tar.TypeDir && h.Name != "/" {
			mode := tarfile.Mode(h)
			if isDirectory(h.Name) { // other users of the image may depend on its mode, as with /etc and /tmp
				mode = keepMode
			}
			directories = append(directories, tarfile.Directory{Path: h.Name, Mode: mode, Changed: tarfile.Time(h)})
		}
		if err := m.entry(h, in, buf); err != nil {
			return badFile("unpack "+strconv.Quote(h.Name), err)
		}
	}
	for _, d := range directories {
		if err := m.giveDirectory(d.Path, d.Mode, d.Changed); err != nil {
			return badFile("unpack "+strconv.Quote(d.Path), err)
		}
	}
	return nil
}

// entry creates a file, directory or link.
func (m maker) entry(h *tar.Header, content io.Reader, buf []byte) error {
	switch h.Typeflag {
	case tar.TypeXGlobalHeader:
		return nil
	case tar.TypeDir:
		return m.directory(h.Name)
	}
	if name := h.PAXRecords[initwire.NameRecord]; name != "" && isDirectory(h.Name) {
		h.Name = filepath.Join(h.Name, name)
	}
	if err := m.directory(filepath.Dir(h.Name)); err != nil {
		return err
	}
	switch h.Typeflag {
	case tar.TypeSymlink:
		return m.symlink(h)
	case tar.TypeLink:
		return replace(h.Name, func() error { return syscall.Link(filepath.Join("/", h.Linkname), h.Name) })
	}
	// A regular file that is sent at the start keeps even the time 0, which reproducible builds use.
	return m.file(h.Name, tarfile.Mode(h), h.ModTime, func(fd int) error {
		_, err := io.CopyBuffer(descriptor(fd), content, buf)
		return err
	})
}

func (m maker) symlink(h *tar.Header) error {
	err := replace(h.Name, func() error { return syscall.Symlink(h.Linkname, h.Name) })
	if err == nil {
		err = syscall.Lchown(h.Name, m.uid, m.gid)
	}
	if err != nil || tarfile.Time(h).IsZero() {
		return err
	}
	return unix.UtimesNanoAt(unix.AT_FDCWD, h.Name, timesOf(h.ModTime), unix.AT_SYMLINK_NOFOLLOW)
}

// descriptor reads and writes a file without the Go runtime's poller, which would need another
// thread.
type descriptor int

func (d descriptor) Read(p []byte) (int, error) {
	for {
		n, err := syscall.Read(int(d), p)
		switch {
		case err == syscall.EINTR:
		case err != nil:
			return 0, err
		case n == 0 && len(p) > 0:
			return 0, io.EOF
		default:
			return n, nil
		}
	}
}

func (d descriptor) Write(p []byte) (int, error) { return len(p), writeAll(int(d), p) }
