package oci

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// removeTree removes a directory that no process changes any more. It stops when ctx ends. Unlike
// os.RemoveAll it does not keep a file open for each level, because a program can nest more directories than the
// agent may open files. Several calls may remove the same directory at once.
func removeTree(ctx context.Context, top string) error {
	for {
		// If another call has removed the directory that this walk was in, the walk begins again at the top.
		if err := walkAndRemove(ctx, top); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
}

func walkAndRemove(ctx context.Context, top string) error {
	dir, err := os.Open(top)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for depth := 0; err == nil; {
		var next string
		switch next, err = removeEntries(ctx, dir); {
		case err != nil:
			dir.Close()
			continue
		case next != "":
			depth++
		case depth > 0: // the directory is empty now, and goes with the entries of its parent
			next, depth = "..", depth-1
		default:
			dir.Close()
			return os.RemoveAll(top)
		}
		var fd int
		fd, err = unix.Openat(int(dir.Fd()), next, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		dir.Close()
		dir = os.NewFile(uintptr(fd), next)
	}
	return fmt.Errorf("remove %s: %w", top, err)
}

// removeEntries removes files and empty directories. It stops at the first other directory and returns its name.
func removeEntries(ctx context.Context, dir *os.File) (full string, err error) {
	for ctx.Err() == nil {
		names, err := dir.Readdirnames(128)
		if errors.Is(err, io.EOF) {
			return "", nil
		}
		if err != nil {
			return "", err
		}
		for _, name := range names {
			err := unix.Unlinkat(int(dir.Fd()), name, 0)
			if err == unix.EISDIR {
				err = unix.Unlinkat(int(dir.Fd()), name, unix.AT_REMOVEDIR)
			}
			if err == unix.ENOTEMPTY || err == unix.EEXIST {
				return name, nil
			}
			if err != nil && err != unix.ENOENT {
				return "", err
			}
		}
	}
	return "", context.Cause(ctx)
}
