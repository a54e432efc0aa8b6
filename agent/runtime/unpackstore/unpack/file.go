package unpack

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"ecs/internal/tarfile/sparse"
)

const (
	// In a layer, a name with whiteoutPrefix stands for a deleted file. opaqueMarker hides what the lower layers have
	// in its directory.
	whiteoutPrefix = ".wh."
	opaqueMarker   = whiteoutPrefix + whiteoutPrefix + ".opq"
	// xattrRecord begins the name of a PAX record that holds an extended attribute.
	xattrRecord = "SCHILY.xattr."
)

var errAttribute = errors.New("set the extended attribute")

// writeWhiteout records a deletion in the form that overlayfs understands.
func writeWhiteout(h *tar.Header, at string) error {
	dir, name := path.Split(at)
	if name == opaqueMarker {
		return pathError("mark as opaque", dir, unix.Setxattr(dir, "trusted.overlay.opaque", []byte("y"), 0))
	}
	deleted := strings.TrimPrefix(name, whiteoutPrefix)
	if deleted == "" || deleted == "." || deleted == ".." {
		return fmt.Errorf("the whiteout %.100q names no file", at)
	}
	if err := unix.Mknod(dir+deleted, unix.S_IFCHR, 0); err != nil {
		return pathError("create the whiteout", at, err)
	}
	return os.Lchown(dir+deleted, h.Uid, h.Gid)
}

// file is an entry of a tar that is being written to the disk. It can have any type.
type file struct {
	*tar.Header
	// path is where the file is written. Its parent directory exists.
	path string
	// data lists the extents of a regular file that are not holes, and content provides their bytes.
	data    sparse.Map
	content io.Reader
	buffer  []byte
}

// write creates the file and sets its metadata. The file replaces what an earlier entry has put at its path, but two
// directories are merged.
func (f file) write(ctx context.Context) error {
	err := f.create(ctx)
	if errors.Is(err, fs.ErrExist) {
		err = f.replace(ctx)
	}
	if err != nil {
		return err
	}
	// The owner is set first, because chown clears capabilities and the set-user-ID bit.
	if err := os.Lchown(f.path, f.Uid, f.Gid); err != nil {
		return err
	}
	if err := f.setAttributes(); err != nil {
		return err
	}
	if err := f.setMode(); err != nil {
		return err
	}
	return f.setTimes()
}

func (f file) replace(ctx context.Context) error {
	if f.Typeflag == tar.TypeDir && typeAt(f.path) == fs.ModeDir {
		return nil
	}
	if err := os.RemoveAll(f.path); err != nil {
		return err
	}
	return f.create(ctx)
}

// create fails with fs.ErrExist if the path is taken.
func (f file) create(ctx context.Context) error {
	switch f.Typeflag {
	case tar.TypeReg:
		return f.createRegular(ctx)
	case tar.TypeDir:
		return os.Mkdir(f.path, 0o700)
	case tar.TypeSymlink:
		return os.Symlink(f.Linkname, f.path)
	case tar.TypeLink:
		target, err := resolveParent(f.Linkname)
		if err != nil {
			return err
		}
		return os.Link(target, f.path)
	case tar.TypeFifo:
		return f.createNode(unix.S_IFIFO)
	case tar.TypeChar:
		return f.createNode(unix.S_IFCHR)
	case tar.TypeBlock:
		return f.createNode(unix.S_IFBLK)
	}
	return fmt.Errorf("the file %.100q has the unsupported type %q", f.path, f.Typeflag)
}

func (f file) createNode(kind uint32) error {
	device := unix.Mkdev(uint32(f.Devmajor), uint32(f.Devminor))
	return pathError("mknod", f.path, unix.Mknod(f.path, kind, int(device)))
}

func (f file) createRegular(ctx context.Context) error {
	out, err := os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if f.data.Bytes() < f.Size {
		// The length is set first. Otherwise xfs would take each write for an append, and allocate space beyond it.
		err = out.Truncate(f.Size)
	}
	if err == nil {
		err = f.copyData(ctx, out)
	}
	return cmp.Or(err, out.Close())
}

func (f file) copyData(ctx context.Context, out *os.File) error {
	for _, e := range f.data {
		for at := e.Offset; at < e.End(); at += int64(len(f.buffer)) {
			piece := f.buffer[:min(e.End()-at, int64(len(f.buffer)))]
			_, err := io.ReadFull(f.content, piece)
			if err == nil {
				_, err = out.WriteAt(piece, at)
			}
			if err = cmp.Or(err, context.Cause(ctx)); err != nil {
				return err
			}
		}
	}
	return nil
}

// setAttributes sets the extended attributes. Like Docker Engine, it skips those that the file or its file system
// cannot have. It also skips "trusted.*", with which a layer could give orders to overlayfs.
func (f file) setAttributes() error {
	for record, value := range f.PAXRecords {
		name, isAttribute := strings.CutPrefix(record, xattrRecord)
		if !isAttribute || strings.HasPrefix(name, "trusted.") {
			continue
		}
		err := unix.Lsetxattr(f.path, name, []byte(value), 0)
		if err == nil || err == unix.ENOTSUP {
			continue
		}
		// Only regular files and directories can have the attributes "user.*".
		isSpecial := typeAt(f.path)&^fs.ModeDir != 0
		if err != unix.EPERM || !isSpecial || !strings.HasPrefix(name, "user.") {
			return fmt.Errorf("%w %.100q of %.100q: %w", errAttribute, name, f.path, err)
		}
	}
	return nil
}

// setMode skips a symbolic link and a hard link to one, because chmod would change the link's target.
func (f file) setMode() error {
	if f.Typeflag == tar.TypeSymlink || f.Typeflag == tar.TypeLink && typeAt(f.path) == fs.ModeSymlink {
		return nil
	}
	return pathError("chmod", f.path, unix.Chmod(f.path, uint32(f.Mode&0o7777)))
}

func (f file) setTimes() error {
	accessed := f.AccessTime
	if accessed.Before(f.ModTime) {
		accessed = f.ModTime
	}
	times := []unix.Timespec{timespecOf(accessed), timespecOf(f.ModTime)}
	err := unix.UtimesNanoAt(unix.AT_FDCWD, f.path, times, unix.AT_SYMLINK_NOFOLLOW)
	return pathError("set the times of", f.path, err)
}

// timespecOf converts any time. A conversion through nanoseconds would overflow after the year 2262.
func timespecOf(t time.Time) unix.Timespec {
	return unix.Timespec{Sec: t.Unix(), Nsec: int64(t.Nanosecond())}
}

// typeAt returns the type of the file at a path, or fs.ModeIrregular if it cannot be examined.
func typeAt(path string) fs.FileMode {
	info, err := os.Lstat(path)
	if err != nil {
		return fs.ModeIrregular
	}
	return info.Mode().Type()
}

func pathError(op, path string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: path, Err: err}
}
