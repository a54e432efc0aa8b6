package files

import (
	"archive/tar"
	"bufio"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"ecs/internal/sandbox"
	"ecs/internal/tarfile"
)

// pack sends a tar of what is at a path. Like the results of a task, it has only files, directories and links.
func (c call) pack(path string, follow bool) error {
	source := path
	if follow {
		var err error
		if source, err = filepath.EvalSymlinks(path); err != nil {
			return err
		}
	}
	info, err := os.Lstat(source)
	if err != nil {
		return err
	}
	if err := checkReadable(source, info); err != nil {
		return err
	}
	if err := c.sendEntry(path, info); err != nil {
		return err
	}
	buffered := bufio.NewWriterSize(c.conn, sandbox.MaxPiece)
	out := tar.NewWriter(buffered)
	err = filepath.WalkDir(source, func(file string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		below, err := filepath.Rel(source, file)
		if err != nil {
			return err
		}
		return packEntry(out, file, filepath.Join(".", filepath.Base(path), below), e)
	})
	if err != nil {
		return err
	}
	if err := cmp.Or(out.Close(), buffered.Flush()); err != nil {
		return err
	}
	return c.conn.CloseWrite()
}

// checkReadable finds the usual reason for a failure while the caller can still be told it with a status.
func checkReadable(path string, info fs.FileInfo) error {
	if info.Mode()&fs.ModeSymlink != 0 {
		return nil
	}
	if !info.IsDir() && !info.Mode().IsRegular() {
		return sandbox.Refuse(sandbox.Invalid, "%s is not a regular file, a directory or a link", path)
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	return f.Close()
}

func packEntry(out *tar.Writer, path, name string, e fs.DirEntry) error {
	info, err := e.Info()
	if err != nil {
		return err
	}
	target := ""
	if info.Mode()&fs.ModeSymlink != 0 {
		if target, err = os.Readlink(path); err != nil {
			return err
		}
	} else if !info.IsDir() && !info.Mode().IsRegular() {
		return nil
	}
	return tarfile.Write(out, tarfile.Header(name, info.Mode(), info.ModTime(), target), path, func(path string) (fs.File, error) {
		f, _, err := openRegular(path, os.O_RDONLY)
		return f, err
	})
}

// unpack receives a tar and creates its files below a directory.
func (c call) unpack(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := c.conn.SendReply(sandbox.Reply{}); err != nil {
		return err
	}
	if err := unpackAll(tar.NewReader(c.conn), dir); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, c.conn); err != nil { // many tars are padded
		return err
	}
	return c.conn.SendReply(sandbox.Reply{})
}

func unpackAll(in *tar.Reader, dir string) error {
	var made []tarfile.Directory
	for {
		h, err := in.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return sandbox.Refuse(sandbox.Invalid, "the archive is not a complete, uncompressed tar: %v", err)
		}
		path := below(dir, h.Name)
		switch {
		case h.Typeflag == tar.TypeXGlobalHeader:
		case h.Typeflag != tar.TypeDir:
			err = unpackEntry(in, h, dir, path)
		case !isDirectory(path): // others may depend on the mode of one that exists, as with /tmp
			made = append(made, tarfile.Directory{Path: path, Mode: tarfile.Mode(h), Changed: tarfile.Time(h)})
			err = os.MkdirAll(path, 0o755)
		}
		if err != nil {
			return err
		}
	}
	for _, d := range slices.Backward(made) {
		if err := cmp.Or(setTime(d.Path, d.Changed), os.NewSyscallError("chmod "+d.Path, syscall.Chmod(d.Path, d.Mode))); err != nil {
			return err
		}
	}
	return nil
}

// below returns the path of a tar's name, which ".." can't lead out of the directory.
func below(dir, name string) string { return filepath.Join(dir, filepath.Join("/", name)) }

func unpackEntry(in *tar.Reader, h *tar.Header, dir, path string) error {
	if !slices.Contains([]byte{tar.TypeReg, tar.TypeGNUSparse, tar.TypeSymlink, tar.TypeLink}, h.Typeflag) {
		return sandbox.Refuse(sandbox.Invalid, "%s in the archive is not a regular file, a directory or a link", h.Name)
	}
	if path == dir {
		return sandbox.Refuse(sandbox.Invalid, "a file in the archive has the name %q, which stands for the directory itself", h.Name)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	// Writing into what is there would also change the file that it links to. A mounted file, such as
	// /etc/hosts, can only be overwritten.
	err := syscall.Unlink(path)
	mounted := err == syscall.EBUSY
	if err != nil && !mounted && !errors.Is(err, fs.ErrNotExist) {
		return &fs.PathError{Op: "replace", Path: path, Err: err}
	}
	switch h.Typeflag {
	case tar.TypeLink:
		return os.Link(below(dir, h.Linkname), path)
	case tar.TypeSymlink:
		err = os.Symlink(h.Linkname, path)
	default:
		err = unpackFile(in, path, fs.FileMode(tarfile.Mode(h)))
	}
	if err != nil {
		return err
	}
	return setTime(path, tarfile.Time(h))
}

func unpackFile(in *tar.Reader, path string, mode fs.FileMode) error {
	f, _, err := openRegular(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC)
	if err != nil {
		return err
	}
	if err = f.Chmod(mode); err == nil {
		_, err = io.Copy(f, in)
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = sandbox.Refuse(sandbox.Invalid, "the archive ends in the middle of %s", path)
	}
	return cmp.Or(err, f.Close())
}

func setTime(path string, t time.Time) error {
	if t.IsZero() {
		return nil
	}
	at := unix.Timespec{Sec: t.Unix(), Nsec: int64(t.Nanosecond())}
	if err := unix.UtimesNanoAt(unix.AT_FDCWD, path, []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return &fs.PathError{Op: "set the time of", Path: path, Err: err}
	}
	return nil
}
