package savewriter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	goruntime "runtime"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
)

const (
	// maxPath leaves room below Linux's limit for the directory into which an engine unpacks the layer.
	maxPath = 3800
	// maxDepth limits the open directories.
	maxDepth = 256
	// namesAtOnce is how many names of a directory are in memory. It may have millions.
	namesAtOnce = 128
	// A lean walker hands namesPerHelper names at a time to one of at most mostHelpers goroutines.
	namesPerHelper, mostHelpers = 16, 8

	whiteoutPrefix = ".wh."
	opaqueMarker   = whiteoutPrefix + whiteoutPrefix + ".opq"
)

// entry is a directory, regular file, symbolic link, named pipe, device or whiteout. It is valid during its visit.
type entry struct {
	path   string
	handle int         // opened with O_PATH, except for a whiteout and in a lean walker
	stat   unix.Stat_t // zero for a whiteout
}

func (e *entry) kind() uint32    { return e.stat.Mode & unix.S_IFMT }
func (e *entry) isRegular() bool { return e.kind() == unix.S_IFREG }
func (e *entry) isDir() bool     { return e.kind() == unix.S_IFDIR }
func (e *entry) inode() inode    { return inode{e.stat.Dev, e.stat.Ino} }

// walker finds the entries of a layer.
type walker struct {
	from          Source
	omit, volumes map[string]bool
	included      map[string]map[string]bool // by directory, the names that are visited even if they have not changed
	visit         func(*entry) error

	// makeLean sets these fields.
	lean, changing bool
	helpers        chan struct{} // has a value for each further goroutine
}

// directory is one that is being walked.
type directory struct {
	path   string
	depth  int
	handle int
	whole  bool     // all that is below it belongs to the layer
	upper  *os.File // nil if it is whole or has not changed
}

func newWalker(from Source) *walker {
	w := &walker{from: from, omit: map[string]bool{}, volumes: map[string]bool{}, included: map[string]map[string]bool{}}
	for _, name := range from.Omit {
		w.omit[name] = true
	}
	for _, name := range from.Volumes {
		w.volumes[name] = true
		w.include(name)
	}
	return w
}

// makeLean makes the walker open only directories. For a frozen container it uses several cores, and visits in no fixed order.
// For another, it skips what it cannot read because a program has just removed or replaced it.
func (w *walker) makeLean(frozen bool) {
	if w.lean, w.changing = true, !frozen; frozen {
		w.helpers = make(chan struct{}, min(2*goruntime.GOMAXPROCS(0), mostHelpers))
	}
}

// include has later walks visit a path and the directories above it. It returns about how many bytes of memory that takes.
func (w *walker) include(name string) (memory int) {
	for ; name != "." && !w.included[path.Dir(name)][path.Base(name)]; name = path.Dir(name) {
		if w.included[path.Dir(name)] == nil {
			w.included[path.Dir(name)] = map[string]bool{}
		}
		w.included[path.Dir(name)][path.Base(name)] = true
		memory += len(name) + mapEntry
	}
	return memory
}

// walk visits the changes in upper, or all files if that is nil. A directory comes before its content.
func (w *walker) walk(ctx context.Context, upper *os.File, visit func(*entry) error) error {
	var one sync.Mutex
	w.visit = func(e *entry) error {
		one.Lock()
		defer one.Unlock()
		return visit(e)
	}
	return w.content(ctx, directory{path: ".", handle: int(w.from.Root.Fd()), whole: upper == nil, upper: upper})
}

func (w *walker) content(ctx context.Context, d directory) error {
	if d.whole {
		return w.list(ctx, d, d.handle, nil)
	}
	if err := w.children(ctx, d, slices.Sorted(maps.Keys(w.included[d.path]))); err != nil || d.upper == nil {
		return err
	}
	return w.list(ctx, d, int(d.upper.Fd()), w.included[d.path])
}

// list visits those children of d whose names are in the directory listed, and are not done.
func (w *walker) list(ctx context.Context, d directory, listed int, done map[string]bool) (err error) {
	dir, err := openDir(listed, ".")
	if err != nil {
		return unreadable(d.path, err)
	}
	defer dir.Close()
	var helping errgroup.Group
	defer func() { err = cmp.Or(err, helping.Wait()) }()
	for {
		names, err := dir.Readdirnames(namesAtOnce)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return unreadable(d.path, err)
		}
		for names = slices.DeleteFunc(names, func(name string) bool { return done[name] }); len(names) > 0; {
			some := names[:min(len(names), namesPerHelper)]
			if names = names[len(some):]; len(names) > 0 && w.takeHelper() {
				helping.Go(func() error {
					defer func() { <-w.helpers }()
					return w.children(ctx, d, some)
				})
			} else if err := w.children(ctx, d, some); err != nil {
				return err
			}
		}
	}
}

func (w *walker) takeHelper() bool {
	select {
	case w.helpers <- struct{}{}:
		return true
	default:
		return false
	}
}

func (w *walker) children(ctx context.Context, d directory, names []string) error {
	e := new(entry)
	for _, name := range names {
		*e = entry{path: join(d.path, name)}
		err := w.child(ctx, d, name, e)
		if err != nil && !(w.changing && (errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP))) {
			return err
		}
	}
	return nil
}

func (w *walker) child(ctx context.Context, d directory, name string, e *entry) (err error) {
	if ctx.Err() != nil || w.omit[e.path] {
		return context.Cause(ctx)
	}
	if err := checkPath(e.path, d.depth+1); err != nil {
		return err
	}
	if w.lean {
		err = unix.Fstatat(d.handle, name, &e.stat, unix.AT_SYMLINK_NOFOLLOW)
	}
	if !w.lean || e.isDir() {
		if e.handle, err = unix.Openat(d.handle, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0); err == nil {
			defer unix.Close(e.handle)
			err = unix.Fstat(e.handle, &e.stat)
		}
	}
	switch {
	case errors.Is(err, unix.ENOENT):
		return w.whiteout(d, name)
	case err != nil:
		return unreadable(e.path, err)
	case e.isDir():
		return w.descend(ctx, d, e)
	case e.isRegular(), e.kind() == unix.S_IFLNK, e.kind() == unix.S_IFIFO:
		return w.visit(e)
	case d.depth == 0 || w.attribute(d.upper, "origin"):
		// A socket or device may have replaced a file of the image. In a directory that the image does not have,
		// Linux would list the whiteout as a name without a file.
		return w.whiteout(d, name)
	}
	return nil
}

func (w *walker) whiteout(d directory, name string) error {
	if d.whole {
		return nil
	}
	return w.visit(&entry{path: path.Join(d.path, whiteoutPrefix+name)})
}

func (w *walker) descend(ctx context.Context, parent directory, e *entry) error {
	if err := w.visit(e); err != nil {
		return err
	}
	d := directory{path: e.path, depth: parent.depth + 1, handle: e.handle, whole: parent.whole}
	if parent.upper != nil {
		upper, err := openDir(int(parent.upper.Fd()), path.Base(e.path))
		if err == nil {
			defer upper.Close()
			d.upper = upper
		} else if !errors.Is(err, unix.ENOENT) {
			return unreadable(e.path, err)
		}
	}
	// A layer cannot say that a directory was renamed, so that is copied whole too.
	if !d.whole && (w.volumes[d.path] || w.attribute(d.upper, "opaque") || w.attribute(d.upper, "redirect")) {
		d.whole, d.upper = true, nil
		if err := w.visit(&entry{path: path.Join(d.path, opaqueMarker)}); err != nil {
			return err
		}
	}
	return w.content(ctx, d)
}

// attribute reports whether overlayfs has marked an upper directory, which may be nil (Linux,
// Documentation/filesystems/overlayfs.rst). If that is unknown it says yes, which loses no file.
func (w *walker) attribute(upper *os.File, name string) bool {
	if upper == nil {
		return false
	}
	_, err := unix.Fgetxattr(int(upper.Fd()), w.from.markPrefix()+name, nil)
	return !errors.Is(err, unix.ENODATA)
}

func openDir(parent int, name string) (*os.File, error) {
	fd, err := unix.Openat(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "the directory"), nil
}

// checkPath refuses a path that an image cannot have.
func checkPath(name string, depth int) error {
	switch {
	case strings.HasPrefix(path.Base(name), whiteoutPrefix):
		return fmt.Errorf("%w: in an image, a name that begins with %q stands for a deleted file: rename or delete %s", runtime.ErrCannotSave, whiteoutPrefix, quoted(name))
	case len(name) >= maxPath || depth > maxDepth:
		return fmt.Errorf("%w: a path can have at most %d bytes and %d levels: move or delete %s", runtime.ErrCannotSave, maxPath, maxDepth, quoted(name))
	}
	return nil
}
