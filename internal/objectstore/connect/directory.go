package connect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path"
	"strings"
	"sync/atomic"
	"syscall"

	"ecs/internal/objectstore"
)

const (
	// copyBytes is how much is read or written with one system call.
	copyBytes = 256 << 10
	// maxAbandoned limits the calls that hang although their callers have left. Each occupies a thread.
	maxAbandoned = 128
)

// directory is a store in a directory, which is usually on a network file system. It opens the
// directory again for each call, so it notices when that is mounted. Agents run as root, so it follows
// no link out of the directory.
type directory struct {
	path      string
	abandoned atomic.Int64
}

// start calls work in the background. A system call on a mount that hangs cannot be interrupted, so
// nobody waits for that goroutine after ctx has ended.
func (d *directory) start(ctx context.Context, name string, work func(*os.Root) error) <-chan error {
	done := make(chan error, 1)
	switch {
	case !fs.ValidPath(name):
		done <- fmt.Errorf("%q is not the name of an object", name)
	case ctx.Err() != nil:
		done <- ctx.Err()
	case d.abandoned.Load() >= maxAbandoned:
		done <- errors.New("its file system does not respond. Check the mount and its server")
	default:
		go func() {
			stop := context.AfterFunc(ctx, func() { d.abandoned.Add(1) })
			done <- d.inRoot(work)
			if !stop() {
				d.abandoned.Add(-1)
			}
		}()
	}
	return done
}

func (d *directory) inRoot(work func(*os.Root) error) error {
	root, err := os.OpenRoot(d.path)
	if errors.Is(err, fs.ErrNotExist) {
		return errors.New("the directory does not exist on this node. Mount or create it")
	}
	if err != nil {
		return err
	}
	defer root.Close()
	return work(root)
}

// do calls work, and waits for it until ctx ends.
func (d *directory) do(ctx context.Context, verb, name string, work func(*os.Root) error) error {
	select {
	case err := <-d.start(ctx, name, work):
		return d.failed(verb, err)
	case <-ctx.Done():
		return d.failed(verb, ctx.Err())
	}
}

// failed says what has failed, and adds the remedy. It leaves out the names of objects, which are secret.
func (d *directory) failed(verb string, err error) error {
	if err == nil || errors.Is(err, objectstore.ErrExists) || errors.Is(err, objectstore.ErrNotFound) {
		return err
	}
	var remedy string
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		switch err = errno; errno {
		case syscall.EROFS:
			remedy = ". Mount it for writing. For a control node under systemd, also add it to ReadWritePaths of ecs-control.service"
		case syscall.ENOSPC, syscall.EDQUOT:
			remedy = `. See "The object store is full" in the runbooks`
		case syscall.EACCES, syscall.EPERM:
			remedy = ". The directory must belong to the user of the control nodes, and an NFS server must export it with no_root_squash or all_squash"
		}
	}
	return fmt.Errorf("%s %s: %w%s", verb, d.path, err, remedy)
}

// Create implements objectstore.Store.
func (d *directory) Create(ctx context.Context, name string, data []byte) error {
	content := &loan{data: data}
	defer content.end()
	return d.do(ctx, "write to", name, func(root *os.Root) error {
		err := createFile(root, name, content)
		if err != nil {
			removeIfEmpty(root, path.Dir(name))
		}
		return err
	})
}

// Read implements objectstore.Store.
func (d *directory) Read(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancel(ctx)
	out, in := io.Pipe()
	context.AfterFunc(ctx, func() { in.CloseWithError(ctx.Err()) })
	opened := make(chan struct{})
	done := d.start(ctx, name, func(root *os.Root) error {
		file, err := root.Open(name)
		if errors.Is(err, fs.ErrNotExist) {
			return whyMissing(root, name)
		}
		if err != nil {
			return err
		}
		defer file.Close()
		close(opened)
		_, err = io.CopyBuffer(in, io.NewSectionReader(file, offset, length), make([]byte, min(length, copyBytes)))
		return in.CloseWithError(d.failed("read from", err))
	})
	var err error
	select {
	case <-opened:
	case err = <-done:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		cancel()
		return nil, d.failed("read from", err)
	}
	return reading{out, cancel}, nil
}

// reading is the content of a file.
type reading struct {
	io.Reader
	cancel context.CancelFunc
}

func (r reading) Close() error {
	r.cancel()
	return nil
}

// whyMissing tells a missing object from a share that is not mounted.
func whyMissing(root *os.Root, name string) error {
	if cluster, _, nested := strings.Cut(name, "/"); nested {
		if _, err := root.Stat(cluster); errors.Is(err, fs.ErrNotExist) {
			return objectstore.ErrNoDirectory
		} else if err != nil {
			return err
		}
	}
	return objectstore.ErrNotFound
}

// List implements objectstore.Store.
func (d *directory) List(ctx context.Context, dir string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		var entries []fs.DirEntry
		name := path.Clean(dir)
		err := d.do(ctx, "list", name, func(root *os.Root) (err error) {
			if entries, err = fs.ReadDir(root.FS(), name); errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			return err
		})
		if err != nil {
			yield("", err)
			return
		}
		for _, entry := range entries {
			name := entry.Name()
			if entry.IsDir() {
				name += "/"
			}
			if !yield(name, nil) {
				return
			}
		}
	}
}

// Delete implements objectstore.Store.
func (d *directory) Delete(ctx context.Context, name string) error {
	return d.do(ctx, "delete from", name, func(root *os.Root) error {
		if err := root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		removeIfEmpty(root, path.Dir(name))
		return nil
	})
}

// removeIfEmpty removes the directory of a task. That of a cluster stays, because it shows that the
// share is mounted.
func removeIfEmpty(root *os.Root, dir string) {
	if info, err := root.Lstat(dir); err == nil && info.IsDir() && strings.Contains(dir, "/") {
		_ = root.Remove(dir) // it fails unless the directory is empty
	}
}
