package unpack

import (
	"archive/tar"
	"cmp"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"strings"

	rooted "github.com/containerd/continuity/fs"
	"github.com/moby/sys/userns"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime/overlaymount"
	"ecs/internal/tarfile"
	"ecs/internal/tarfile/sparse"
)

var errSetUp = errors.New("prepare the directory of a layer")

// Possible reports whether this process can unpack layers. Setting the extended attributes of overlayfs requires root
// on the host. Root in a user namespace is not enough.
func Possible() bool { return os.Geteuid() == 0 && !userns.RunningInUserNS() }

// extraction unpacks the tar archive of one layer into "/". It runs on a thread for which chroot has made the layer's
// directory the root.
type extraction struct {
	entries   *sparse.Reader
	budget    *Budget
	footprint tarfile.Footprint
	result    Result
	scattered scatteredFiles
	// lastParent is the directory that contains the previous entry of the tar. Its path has no symbolic links.
	lastParent string
	// dirTimes collects the modification time of each directory in a temporary file, so that the times can be restored
	// after unpacking.
	dirTimes *gob.Encoder
	buffer   []byte
}

// dirTime is the modification time of a directory. Creating files in the directory changes that time, so it is set
// again after the whole tar has been unpacked.
type dirTime struct {
	Path string
	Time unix.Timespec
}

// extract writes the files of a tar into dir.
func extract(ctx context.Context, dir string, from io.Reader, budget *Budget) (Result, error) {
	if !Possible() {
		return Result{}, fmt.Errorf("%w: it needs root", errSetUp)
	}
	times, err := os.CreateTemp(dir, "")
	if err == nil {
		defer times.Close()
		err = os.Remove(times.Name())
	}
	if err != nil {
		return Result{}, fmt.Errorf("%w: %w", errSetUp, err)
	}
	buffer := chunks.Get().(*[chunkSize]byte)
	defer chunks.Put(buffer)
	x := &extraction{entries: sparse.NewReader(from), budget: budget, dirTimes: gob.NewEncoder(times),
		buffer: buffer[:]}
	setUpErr := overlaymount.Isolated(func() error {
		// The chroot affects only this thread, because Isolated has separated the thread from the rest of the process.
		if err := cmp.Or(unix.Chroot(dir), unix.Chdir("/")); err != nil {
			return err
		}
		unix.Umask(0)
		err = x.applyAll(ctx)
		if err == nil {
			err = restoreTimes(io.NewSectionReader(times, 0, math.MaxInt64))
		}
		return nil
	})
	if setUpErr != nil {
		return Result{}, fmt.Errorf("%w: %w", errSetUp, setUpErr)
	}
	return x.result, err
}

func (x *extraction) applyAll(ctx context.Context) error {
	for ctx.Err() == nil {
		h, data, err := x.entries.Next()
		if err == io.EOF {
			x.scattered.mark("/")
			return nil
		}
		if err == nil {
			err = x.apply(ctx, h, data)
		}
		if err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// apply checks one entry of the tar and writes it. data lists the extents of the entry that are not holes.
func (x *extraction) apply(ctx context.Context, h *tar.Header, data sparse.Map) error {
	name := path.Clean(h.Name)
	switch {
	case strings.HasPrefix(name+"/", "../"):
		return fmt.Errorf("the file %.100q is outside of the image", name)
	case len(name) > unix.PathMax || len(h.Linkname) > unix.PathMax:
		return fmt.Errorf("the path or the link of the file %.100q is too long", name)
	case h.Typeflag == tar.TypeXGlobalHeader:
		return nil
	}
	at, err := x.makeParent(path.Join("/", name))
	if err != nil {
		return err
	}
	if at == "/" && data == nil {
		return nil // A tar entry for "/" is ignored, so it cannot change the root's owner or permissions.
	}
	need := x.footprint.Add(at, data.OnDisk())
	x.result.Bytes += need
	written := x.budget.written.Add(need)
	switch {
	case written > x.budget.Bytes:
		return ErrTooLarge
	case at == "/":
		// An entry for "/" is ignored even if it has data. The data was counted towards the budget above, because
		// reading past it takes time.
		return nil
	case strings.HasPrefix(path.Base(at), whiteoutPrefix):
		return writeWhiteout(h, at)
	}
	x.scattered.note(at, h.Size, data)
	f := file{Header: h, path: at, data: data, content: x.entries, buffer: x.buffer}
	err = f.write(ctx)
	if err != nil || h.Typeflag != tar.TypeDir {
		return err
	}
	if x.result.HasImpliedDirs {
		// A tar may list a directory after the files in it. In that case, the directory was created earlier for those
		// files, and was given an extended attribute that means "the tar has no entry for this directory". The entry
		// has now appeared, so remove the attribute.
		_ = unix.Lremovexattr(at, overlaymount.ImpliedMark)
	}
	return x.dirTimes.Encode(dirTime{at, timespecOf(h.ModTime)})
}

// makeParent creates the missing parent directories of an absolute path. It returns the path with the symbolic links
// among those directories resolved.
func (x *extraction) makeParent(name string) (resolved string, err error) {
	if path.Dir(name) == x.lastParent {
		return name, nil
	}
	resolved, err = resolveParent(name)
	if err != nil {
		return "", err
	}
	x.lastParent = path.Dir(resolved)
	return resolved, x.makeImplied(x.lastParent)
}

// resolveParent resolves the symbolic links in the directory part of a path. For example, if /lib is a link to
// /usr/lib, then /lib/x becomes /usr/lib/x, even if /usr/lib does not exist. The last element, x, is never resolved.
func resolveParent(name string) (string, error) {
	dir, base := path.Split(name)
	dir, err := rooted.RootPath("/", dir)
	return path.Join(dir, base), err
}

// makeImplied creates dir and its parents if they are missing. A tar may list the file a/b without listing the
// directory a, which is then called implied. makeImplied sets the extended attribute overlaymount.ImpliedMark on each
// directory that it creates, to record that the directory's owner and mode did not come from the tar.
func (x *extraction) makeImplied(dir string) error {
	info, err := os.Lstat(dir)
	if err == nil && !info.IsDir() {
		return &fs.PathError{Op: "mkdir", Path: dir, Err: unix.ENOTDIR}
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := x.makeImplied(path.Dir(dir)); err != nil {
		return err
	}
	x.result.HasImpliedDirs = true
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	// Give the directory to root:root. It may have inherited another group from a setgid parent.
	if err := os.Lchown(dir, 0, 0); err != nil {
		return err
	}
	return unix.Lsetxattr(dir, overlaymount.ImpliedMark, nil, 0)
}

func restoreTimes(list io.Reader) error {
	times := gob.NewDecoder(list)
	for {
		var dir dirTime
		if err := times.Decode(&dir); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if info, err := os.Lstat(dir.Path); err != nil || !info.IsDir() {
			continue // A later entry of the tar has replaced the directory.
		}
		if err := unix.UtimesNano(dir.Path, []unix.Timespec{dir.Time, dir.Time}); err != nil {
			return err
		}
	}
}
