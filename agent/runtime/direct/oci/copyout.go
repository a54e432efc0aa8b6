package oci

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	securejoin "github.com/cyphar/filepath-securejoin"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

// CopyOut returns the container's file or directory with the given name as a tar archive. It implements
// runtime.Container.CopyOut. It may be called only when no process of the container can change files any more.
func (c *Container) CopyOut(ctx context.Context, name string) (io.ReadCloser, error) {
	// If name leads into a loop of symbolic links, report it as missing. Docker does the same.
	if fd, err := c.openDir(name); err == nil {
		unix.Close(fd)
	} else if errors.Is(err, unix.ELOOP) {
		return nil, runtime.ErrNoPath
	}
	parent, err := c.openDir(path.Dir(name))
	if err != nil {
		return nil, pathError(name, err)
	}
	if err := unix.Fstatat(parent, path.Base(name), new(unix.Stat_t), unix.AT_SYMLINK_NOFOLLOW); err != nil {
		unix.Close(parent)
		return nil, pathError(name, err)
	}
	from, to := io.Pipe()
	s := &stream{PipeReader: from, ctx: ctx, done: make(chan struct{})}
	go func() {
		defer close(s.done)
		defer unix.Close(parent)
		defer context.AfterFunc(ctx, func() { to.CloseWithError(context.Cause(ctx)) })()
		a := archive{out: tar.NewWriter(to), firstNames: map[[2]uint64]string{}, namesLeft: maxNames}
		// The path must be relative. With an absolute path, the kernel would ignore the directory descriptor (parent)
		// and start at the host's root. path.Base("/") is "/", so the prefix "./" is added to turn that into ".".
		err := a.add(parent, path.Clean("./"+path.Base(name)))
		if err == nil {
			err = a.out.Close()
		}
		to.CloseWithError(err)
	}()
	return s, nil
}

// stream is a tar archive that a goroutine writes while the caller reads it.
type stream struct {
	*io.PipeReader
	ctx  context.Context
	done chan struct{}
}

// Read fails once the context has ended.
func (s *stream) Read(p []byte) (int, error) {
	if s.ctx.Err() != nil {
		return 0, context.Cause(s.ctx)
	}
	return s.PipeReader.Read(p)
}

// Close closes the stream, and waits until the writing goroutine has ended.
func (s *stream) Close() error {
	err := s.PipeReader.Close()
	<-s.done
	return err
}

// openDir opens a directory of the container. Symbolic links in the path are resolved inside the container's root.
func (c *Container) openDir(name string) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// c.root is nil if the container was started before the agent restarted.
	if c.root == nil {
		var err error
		c.root, err = c.reopenRoot()
		if err != nil {
			// The error is formatted with %v, so that the caller can't mistake an ENOENT in it for a missing path in
			// the container.
			return 0, fmt.Errorf("open the files of container %s: %v", c.ID(), err)
		}
	}
	// SecureJoin resolves the symbolic links, because openat2 with RESOLVE_IN_ROOT does not work here. The container's
	// root is a detached mount, which belongs to no mount namespace. In a detached mount, openat2 fails with EAGAIN
	// whenever it has to stop a ".." from leaving the root.
	root := fmt.Sprintf("/proc/self/fd/%d", c.root.Fd())
	resolved, err := securejoin.SecureJoin(root, name)
	if err != nil {
		return 0, err
	}
	return unix.Openat2(int(c.root.Fd()), "."+strings.TrimPrefix(resolved, root),
		&unix.OpenHow{Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS})
}

func pathError(name string, err error) error {
	if errno, _ := errors.AsType[unix.Errno](err); slices.Contains([]unix.Errno{unix.ENOENT, unix.ENOTDIR, unix.ELOOP, unix.ENAMETOOLONG}, errno) {
		return runtime.ErrNoPath
	}
	return fmt.Errorf("open %s in the container: %w", name, err)
}

// archive writes files to a tar archive. It follows no symbolic links, and opens only directories and regular files.
type archive struct {
	out *tar.Writer
	// firstNames maps a file's device and inode to its first name in the archive. It holds only files that have several
	// hard links.
	firstNames map[[2]uint64]string
	// namesLeft is how many more file names may be read from directories and held in memory.
	namesLeft int
}

// maxNames limits how many file names are held in memory, because a program may leave millions of files. A larger
// directory is read in several parts, and its files are sorted only within each part.
const maxNames = 4 * task.MaxOutputsEntries

// add writes a file, or a directory with all its contents, to the archive. name is the file's path in the archive, and
// dir is the file descriptor of its parent directory.
func (a *archive) add(dir int, name string) error {
	var st unix.Stat_t
	if err := unix.Fstatat(dir, path.Base(name), &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	h := &tar.Header{Name: name, Mode: int64(st.Mode & 0o7777), Uid: int(st.Uid), Gid: int(st.Gid), ModTime: time.Unix(st.Mtim.Sec, 0)}
	switch file := [2]uint64{st.Dev, st.Ino}; st.Mode & unix.S_IFMT {
	case unix.S_IFDIR:
		h.Typeflag, h.Name = tar.TypeDir, name+"/"
	case unix.S_IFLNK:
		target := make([]byte, unix.PathMax)
		n, err := unix.Readlinkat(dir, path.Base(name), target)
		if err != nil {
			return fmt.Errorf("read %s: %w", name, err)
		}
		h.Typeflag, h.Linkname = tar.TypeSymlink, string(target[:n])
	case unix.S_IFREG:
		if h.Typeflag, h.Linkname = tar.TypeLink, a.firstNames[file]; h.Linkname == "" {
			if h.Typeflag, h.Size = tar.TypeReg, st.Size; st.Nlink > 1 {
				a.firstNames[file] = name
			}
		}
	default:
		// FIFOs, devices and sockets are all written as FIFOs. The exact type does not matter, because the agent leaves
		// such special files out of a task's outputs and only counts them.
		h.Typeflag = tar.TypeFifo
	}
	if err := a.out.WriteHeader(h); err != nil || h.Typeflag != tar.TypeDir && h.Typeflag != tar.TypeReg {
		return err
	}
	return a.addContent(dir, name, h)
}

func (a *archive) addContent(dir int, name string, h *tar.Header) error {
	// The limit on the path's length also limits the depth of the recursion. That matters because each level of the
	// recursion holds a directory open.
	if len(name) >= unix.PathMax {
		return fmt.Errorf("read %.100s...: %w", name, unix.ENAMETOOLONG)
	}
	fd, err := unix.Openat(dir, path.Base(name), unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", name, err)
	}
	f := os.NewFile(uintptr(fd), name)
	defer f.Close()
	if h.Typeflag == tar.TypeReg {
		_, err := io.CopyN(a.out, f, h.Size)
		return err
	}
	for {
		names, err := f.Readdirnames(max(1, a.namesLeft))
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		a.namesLeft -= len(names)
		slices.Sort(names)
		for _, entry := range names {
			if err := a.add(fd, name+"/"+entry); err != nil {
				return err
			}
			a.namesLeft++
		}
	}
}
