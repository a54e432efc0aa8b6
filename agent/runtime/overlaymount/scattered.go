package overlaymount

import (
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// At the first write to a file of a lower layer, overlayfs copies the file into the upper directory. It skips holes,
// but copies CopyUpChunk bytes wherever it finds data. So a file with a thousand scattered blocks grows from 4 MiB to 1
// GiB. The functions here copy such files in advance, and exactly.
const (
	// CopyUpChunk is OVL_COPY_UP_CHUNK_SIZE of Linux's fs/overlayfs/copy_up.c, in bytes.
	CopyUpChunk = 1 << 20
	// ScatteredMark is an extended attribute of an unpacked layer's directory. It lists the paths of the layer's
	// scattered files, each followed by a zero byte. Like ImpliedMark, it cannot be forged.
	ScatteredMark = "trusted.ecs.scattered"
	// MaxScatteredMark limits the value of ScatteredMark, in bytes. ext4 stores all attributes of a file in one block.
	MaxScatteredMark = 3000
)

// CopyUpScattered copies the files that the layers' ScatteredMark lists into the overlay's upper directory, as far as
// their data fits into maxBytes. It skips a file with hard links unless the overlay has an Index. The other parameters
// and the effect of an error are those of Relink.
func CopyUpScattered(ctx context.Context, root string, layers []string, hasIndex bool, maxBytes int64) error {
	overlay, err := os.Open(root)
	if err != nil {
		return err
	}
	defer overlay.Close()
	list := make([]byte, MaxScatteredMark)
	for _, layer := range layers {
		n, err := unix.Getxattr(layer, ScatteredMark, list)
		if err != nil {
			continue
		}
		for name := range strings.SplitSeq(strings.TrimSuffix(string(list[:n]), "\x00"), "\x00") {
			file, err := lookUp(layer, name)
			if err != nil || !shows(overlay, file) {
				continue
			}
			bytes := file.Stat.Blocks * 512
			if bytes > maxBytes || file.Stat.Nlink > 1 && !hasIndex {
				continue
			}
			maxBytes -= bytes
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err := copyUpExactly(overlay, layer, name); err != nil {
				return fmt.Errorf("restore the holes of the saved files: %w", err)
			}
		}
	}
	return nil
}

// lookUp describes a file of a layer. It follows no symbolic link, because the layer may have put one in the path.
func lookUp(layer, name string) (*Link, error) {
	top, err := os.Open(layer)
	if err != nil {
		return nil, err
	}
	defer top.Close()
	dir, err := openParent(top, name)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	file := &Link{Path: name}
	return file, unix.Fstatat(dir, path.Base(name), &file.Stat, unix.AT_SYMLINK_NOFOLLOW)
}

// copyUpExactly copies a file of a layer into the overlay's upper directory without filling its holes. The overlay must
// show that file, and its path must have no symbolic links. Nothing happens unless it is a regular file with holes.
func copyUpExactly(overlay *os.File, layer, name string) error {
	var before unix.Stat_t
	err := unix.Lstat(filepath.Join(layer, name), &before)
	if err != nil || before.Mode&unix.S_IFMT != unix.S_IFREG || before.Blocks*512 >= before.Size {
		return err
	}
	from, err := os.Open(filepath.Join(layer, name))
	if err != nil {
		return err
	}
	defer from.Close()
	dir, err := openParent(overlay, name)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	// With O_TRUNC, overlayfs copies only the metadata.
	fd, err := unix.Openat(dir, path.Base(name), unix.O_WRONLY|unix.O_TRUNC|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	to := os.NewFile(uintptr(fd), name)
	defer to.Close()
	if err := to.Truncate(before.Size); err != nil {
		return err
	}
	if err := copyExtents(to, from); err != nil {
		return err
	}
	if err := copyCapabilities(to, from); err != nil {
		return err
	}
	times := []unix.Timespec{before.Atim, before.Mtim}
	return unix.UtimesNanoAt(dir, path.Base(name), times, unix.AT_SYMLINK_NOFOLLOW)
}

func copyExtents(to, from *os.File) error {
	buffer := make([]byte, 64<<10)
	for end := int64(0); ; {
		start, err := unix.Seek(int(from.Fd()), end, unix.SEEK_DATA)
		if err == unix.ENXIO {
			return nil // The rest of the file is a hole.
		}
		if err == nil {
			end, err = from.Seek(start, unix.SEEK_HOLE)
		}
		if err == nil {
			_, err = io.CopyBuffer(io.NewOffsetWriter(to, start), io.NewSectionReader(from, start, end-start), buffer)
		}
		if err != nil {
			return err
		}
	}
}

// copyCapabilities restores the capabilities of a file, which Linux removes at each write.
func copyCapabilities(to, from *os.File) error {
	const attribute = "security.capability"
	value := make([]byte, 64)
	n, err := unix.Fgetxattr(int(from.Fd()), attribute, value)
	if err != nil {
		return nil // The file has no capabilities.
	}
	return unix.Fsetxattr(int(to.Fd()), attribute, value[:n], 0)
}
