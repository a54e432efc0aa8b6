package overlaymount

import (
	"context"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/mountinfo"
)

// maxDepth limits how many levels of directories EachLink enters, and thus how many it keeps open. No saved layer has
// more levels.
const maxDepth = 256

// Link is one name of a file that has several names (hard links) in a layer.
type Link struct {
	// Path is relative to the layer's directory.
	Path string
	Stat unix.Stat_t
	// parent is the open directory that contains the name.
	parent int
}

// Handle returns the bytes by which the file system identifies the file (see name_to_handle_at(2)), or nil if the file
// system has no file handles. It may be called only during the callback of EachLink.
func (l *Link) Handle() []byte {
	handle, _, err := unix.NameToHandleAt(l.parent, path.Base(l.Path), 0)
	if err != nil {
		return nil
	}
	return handle.Bytes()
}

// EachLink calls do for each name of a regular file, symbolic link or named pipe that has several names in an unpacked
// layer. It stops when do fails or ctx ends. It follows no symbolic link.
func EachLink(ctx context.Context, layer string, do func(*Link) error) error {
	dir, err := os.Open(layer)
	if err != nil {
		return err
	}
	defer dir.Close()
	return eachLinkBelow(ctx, dir, ".", 1, do)
}

func eachLinkBelow(ctx context.Context, dir *os.File, at string, depth int, do func(*Link) error) error {
	link := Link{parent: int(dir.Fd())}
	return eachName(ctx, dir, func(name string) error {
		if err := unix.Fstatat(link.parent, name, &link.Stat, unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return err
		}
		kind := link.Stat.Mode & unix.S_IFMT
		canBeSaved := kind == unix.S_IFREG || kind == unix.S_IFLNK || kind == unix.S_IFIFO
		if canBeSaved && link.Stat.Nlink > 1 {
			link.Path = path.Join(at, name)
			return do(&link)
		}
		if kind != unix.S_IFDIR || depth == maxDepth {
			return nil
		}
		fd, err := unix.Openat(link.parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		below := os.NewFile(uintptr(fd), name)
		defer below.Close()
		return eachLinkBelow(ctx, below, path.Join(at, name), depth+1, do)
	})
}

// eachName calls do for each name in an open directory, until do fails or ctx ends.
func eachName(ctx context.Context, dir *os.File, do func(string) error) error {
	for ctx.Err() == nil {
		names, err := dir.Readdirnames(128)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		for _, name := range names {
			if err := do(name); err != nil {
				return err
			}
		}
	}
	return context.Cause(ctx)
}

// Index is the directory in which an overlay with the option index=on keeps the changed copy of each file that has
// several names in a lower layer. All of those names show the copy, although the upper directory lists only the names
// through which the file was changed. Without an index, a change through one name separates it from the others.
type Index string

// IndexOf returns the index of a mounted overlay, or "" if it has none. Linux switches the option off by itself if a
// file system has no file handles. base is the directory to which the mount's relative paths refer.
func IndexOf(m mountinfo.Mount, base string) Index {
	work := m.Option("workdir")
	if work == "" {
		return ""
	}
	if !filepath.IsAbs(work) {
		work = filepath.Join(base, work)
	}
	index := filepath.Join(work, "index")
	if _, err := os.Lstat(index); errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return Index(index)
}

// EachHandle calls do with the Link.Handle of each lower file that has a copy in the index, until do fails or ctx ends.
func (x Index) EachHandle(ctx context.Context, do func(handle []byte) error) error {
	if x == "" {
		return nil
	}
	dir, err := os.Open(string(x))
	if err != nil {
		return err
	}
	defer dir.Close()
	return eachName(ctx, dir, func(name string) error {
		// A name is a header and the handle, in hexadecimal (struct ovl_fb in Linux's fs/overlayfs/overlayfs.h).
		const header = 21
		decoded, err := hex.DecodeString(name)
		if err != nil || len(decoded) <= header {
			return nil // The entry is one of the kernel's temporary files.
		}
		return do(decoded[header:])
	})
}
