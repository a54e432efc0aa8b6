// Package disk gives a process a file system of its own, which can be made full, made to refuse
// writes, and made to hang.
//
// A disk is ext4 in a sparse file on a loop device. Every fault first makes sure that its directory
// is the root of such a file system, so that it never hits one of the machine. All of it needs root.
package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// The files of the disk are in a file whose name is that of the mount point with imageSuffix.
	imageSuffix = ".img"
	ballastName = "ballast"
	block       = 4 << 10

	// These are from linux/fs.h and linux/major.h.
	freeze, thaw = 0xc0045877, 0xc0045878
	immutable    = 0x10
	loopMajor    = 7
)

// ErrForeign means that a directory is not the root of a file system that Mount has made.
var ErrForeign = errors.New("it is not a disk of the test")

// Disk is the directory at which a disk is mounted.
type Disk string

// Mount makes an empty disk of size bytes and mounts it. Its loop device is released when it is unmounted.
func (d Disk) Mount(size int64) error {
	image := string(d) + imageSuffix
	if err := errors.Join(os.MkdirAll(string(d), 0o700), os.WriteFile(image, nil, 0o600), os.Truncate(image, size)); err != nil {
		return err
	}
	for _, step := range [][]string{
		{"mkfs.ext4", "-q", "-m", "0", "-E", "lazy_itable_init=1,lazy_journal_init=1", image}, // the nodes run as root, so nothing is reserved for it
		{"mount", "-t", "ext4", "-o", "loop,noinit_itable", image, string(d)},
	} {
		if out, err := exec.Command(step[0], step[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("make a disk at %s, which needs loop devices and ext4: %s: %w: %s", d, step[0], err, out)
		}
	}
	return errors.Join(os.Remove(filepath.Join(string(d), "lost+found")), os.Chmod(string(d), 0o700))
}

// Remove unmounts the disk and deletes it. It fails while a process uses the disk.
func (d Disk) Remove() error {
	if err := unix.Unmount(string(d), 0); err != nil {
		return fmt.Errorf("unmount %s: %w", d, err)
	}
	return errors.Join(os.Remove(string(d)), os.Remove(string(d)+imageSuffix))
}

// with calls do with the descriptor of the disk's root, or returns ErrForeign.
func (d Disk) with(do func(root int) error) error {
	root, err := unix.Open(string(d), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("%s: %w: %w", d, ErrForeign, err)
	}
	defer unix.Close(root)
	var inner, image unix.Stat_t
	if unix.Fstat(root, &inner) != nil || unix.Stat(string(d)+imageSuffix, &image) != nil || inner.Dev == image.Dev || unix.Major(inner.Dev) != loopMajor {
		return fmt.Errorf("%s: %w", d, ErrForeign)
	}
	return do(root)
}

// Fill takes all free space. It may be called again to take what was freed meanwhile. If it
// returns nil, the disk has refused one more block.
func (d Disk) Fill() error {
	return d.with(func(root int) error {
		ballast, err := unix.Openat(root, ballastName, unix.O_WRONLY|unix.O_CREAT|unix.O_CLOEXEC, 0o600)
		if err != nil {
			return fmt.Errorf("fill %s: %w", d, err)
		}
		defer unix.Close(ballast)
		// A request that is too large may take nothing, so the requests become smaller.
		for step := int64(block << 20); step >= block; {
			end, err := unix.Seek(ballast, 0, unix.SEEK_END)
			if err == nil {
				err = unix.Fallocate(ballast, 0, end, step)
			}
			if errors.Is(err, unix.ENOSPC) {
				step /= 1024
			} else if err != nil && !errors.Is(err, unix.EINTR) {
				return fmt.Errorf("fill %s: %w", d, err)
			}
		}
		return nil
	})
}

// Free returns the space that Fill has taken.
func (d Disk) Free() error {
	return d.with(func(root int) error {
		if err := unix.Unlinkat(root, ballastName, 0); err != nil {
			return fmt.Errorf("free %s: %w", d, err)
		}
		return unix.Syncfs(root) // ext4 gives blocks out again only after a commit
	})
}

// Refuse makes every write fail with EPERM, also to files that are open, and likewise every
// attempt to create, rename or remove a file. If it returns nil, a write has failed.
//
// It marks all files as immutable. Errors of the device would make ext4 read-only until it is
// mounted again, which an agent that keeps running would prevent.
func (d Disk) Refuse() error {
	if err := d.mark(immutable); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(string(d), ballastName), nil, 0o600); !errors.Is(err, syscall.EPERM) {
		return fmt.Errorf("a write to %s returned %v, want EPERM", d, err)
	}
	return nil
}

// Accept ends the effect of Refuse.
func (d Disk) Accept() error { return d.mark(0) }

// mark sets the flag immutable of every file to that in flag. A directory is marked before it is
// read, so no file that is being created stays writable.
func (d Disk) mark(flag uint32) error {
	return d.with(func(int) error {
		return filepath.WalkDir(string(d), func(path string, entry fs.DirEntry, err error) error {
			if err == nil && (entry.IsDir() || entry.Type().IsRegular()) {
				err = markFile(path, flag)
			}
			if errors.Is(err, fs.ErrNotExist) {
				return nil // its owner has removed it
			}
			return err
		})
	})
}

func markFile(path string, flag uint32) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags&^immutable|flag))
	}
	if err != nil {
		return fmt.Errorf("change the flags of %s: %w", path, err)
	}
	return nil
}

// Freeze makes every write wait until Thaw. Not even SIGKILL ends a process that waits so, and
// therefore the process that is to call Thaw must not write to the disk.
func (d Disk) Freeze() error {
	return d.with(func(root int) error { return os.NewSyscallError("FIFREEZE", unix.IoctlSetInt(root, freeze, 0)) })
}

// Thaw ends the effect of Freeze, if there is one.
func (d Disk) Thaw() error {
	return d.with(func(root int) error {
		if err := unix.IoctlSetInt(root, thaw, 0); !errors.Is(err, unix.EINVAL) { // EINVAL: it is not frozen
			return os.NewSyscallError("FITHAW", err)
		}
		return nil
	})
}
