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
	// maxPath limits the length of a path in bytes. It is less than Linux's limit, because a container engine prefixes
	// each path with the directory into which it unpacks the layer.
	maxPath = 3800
	// maxDepth limits how deeply directories are nested. This also limits how many directories are open at once.
	maxDepth = 256
	// namesPerRead is how many names are read from a directory at a time. A directory may have millions of names.
	namesPerRead = 128
	// namesPerWorker is how many of a directory's file names a parallel walk hands to one extra goroutine.
	namesPerWorker = 16
	// maxWorkers limits how many extra goroutines visit files at the same time in a parallel walk.
	maxWorkers = 8

	whiteoutPrefix = ".wh."
	opaqueMarker   = whiteoutPrefix + whiteoutPrefix + ".opq"
)

// entry is a directory, regular file, symbolic link, named pipe, device or whiteout (a marker for a deleted file). An
// entry is valid only until the visit function that receives it returns.
type entry struct {
	path string
	// handle is a descriptor of the file, opened with O_PATH. A whiteout has no handle. If walker.statOnly is set, only
	// directories have a handle.
	handle int
	// stat is the file's metadata. It is zero for a whiteout.
	stat unix.Stat_t
}

func (e *entry) kind() uint32    { return e.stat.Mode & unix.S_IFMT }
func (e *entry) isRegular() bool { return e.kind() == unix.S_IFREG }
func (e *entry) isDir() bool     { return e.kind() == unix.S_IFDIR }
func (e *entry) inode() inode    { return inode{e.stat.Dev, e.stat.Ino} }

// isFile reports whether e is a regular file, a symbolic link or a named pipe. Only these and directories are saved.
func (e *entry) isFile() bool {
	return e.isRegular() || e.kind() == unix.S_IFLNK || e.kind() == unix.S_IFIFO
}

// walker visits the files of a container that belong in a saved layer.
type walker struct {
	from          Source
	omit, volumes map[string]bool
	// included lists the paths that the walker visits even if the container has not changed them, such as the other
	// hard links to a changed file. The path "usr/bin/vi" is stored as included["usr/bin"]["vi"].
	included map[string]map[string]bool
	visit    func(*entry) error

	// If statOnly is true, the walker opens only directories, and reads just the metadata of other files. running is
	// true if the container is not frozen, so that files may vanish during the walk.
	statOnly, running bool
	workers           chan struct{} // This semaphore limits the extra goroutines of a parallel walk.
}

// directory is a directory that the walker is visiting.
type directory struct {
	path   string
	depth  int
	handle int
	// saveAll is true if all files inside the directory are saved, even those that have not changed.
	saveAll bool
	// upper is this directory in the overlay's upper layer, where the container's changes are stored. It is nil if
	// saveAll is set, or if nothing in the directory has changed.
	upper *os.File
}

func newWalker(from Source) *walker {
	w := &walker{
		from:     from,
		omit:     map[string]bool{},
		volumes:  map[string]bool{},
		included: map[string]map[string]bool{},
	}
	for _, name := range from.Omit {
		w.omit[name] = true
	}
	for _, name := range from.Volumes {
		w.volumes[name] = true
		w.include(name)
	}
	return w
}

// setStatOnly makes the walker open only directories. For all other files, the walker just reads the metadata.
//
// If the container is frozen, the walker also uses several cores and visits the entries in no fixed order. If the
// container runs, the walker skips entries that it cannot read because a program has just removed or replaced them.
func (w *walker) setStatOnly(frozen bool) {
	w.statOnly = true
	w.running = !frozen
	if frozen {
		w.workers = make(chan struct{}, min(2*goruntime.GOMAXPROCS(0), maxWorkers))
	}
}

// include makes later walks visit a path and its parent directories, even if they have not changed. It returns roughly
// how many bytes of memory the walker needs to remember these paths.
func (w *walker) include(name string) (memory int) {
	for ; name != "." && !w.included[path.Dir(name)][path.Base(name)]; name = path.Dir(name) {
		if w.included[path.Dir(name)] == nil {
			w.included[path.Dir(name)] = map[string]bool{}
		}
		w.included[path.Dir(name)][path.Base(name)] = true
		memory += len(name) + mapEntryBytes
	}
	return memory
}

// walk visits the files that the container has changed. It takes their names from upper, the overlay's upper directory.
// If upper is nil, walk visits all files. A directory is visited before its content.
func (w *walker) walk(ctx context.Context, upper *os.File, visit func(*entry) error) error {
	var mu sync.Mutex
	w.visit = func(e *entry) error {
		mu.Lock()
		defer mu.Unlock()
		return visit(e)
	}
	return w.walkDir(ctx, directory{path: ".", handle: int(w.from.Root.Fd()), saveAll: upper == nil, upper: upper})
}

func (w *walker) walkDir(ctx context.Context, d directory) error {
	if d.saveAll {
		return w.readAndVisit(ctx, d, d.handle, nil)
	}
	err := w.visitChildren(ctx, d, slices.Sorted(maps.Keys(w.included[d.path])))
	if err != nil || d.upper == nil {
		return err
	}
	return w.readAndVisit(ctx, d, int(d.upper.Fd()), w.included[d.path])
}

// readAndVisit visits each child of d whose name appears in the directory namesFD, unless visited[name] is true. To
// visit all children, pass d's own descriptor (d.handle) as namesFD. To visit only the changed children, pass the
// descriptor of the same directory in overlayfs's upper layer (d.upper).
func (w *walker) readAndVisit(ctx context.Context, d directory, namesFD int, visited map[string]bool) (err error) {
	dir, err := openDir(namesFD, ".")
	if err != nil {
		return unreadable(d.path, err)
	}
	defer dir.Close()
	var workerGroup errgroup.Group
	defer func() { err = cmp.Or(err, workerGroup.Wait()) }()
	for {
		names, err := dir.Readdirnames(namesPerRead)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return unreadable(d.path, err)
		}
		names = slices.DeleteFunc(names, func(name string) bool { return visited[name] })
		for len(names) > 0 {
			some := names[:min(len(names), namesPerWorker)]
			names = names[len(some):]
			if len(names) > 0 && w.tryAcquireWorker() {
				workerGroup.Go(func() error {
					defer func() { <-w.workers }()
					return w.visitChildren(ctx, d, some)
				})
			} else if err := w.visitChildren(ctx, d, some); err != nil {
				return err
			}
		}
	}
}

func (w *walker) tryAcquireWorker() bool {
	select {
	case w.workers <- struct{}{}:
		return true
	default:
		return false
	}
}

func (w *walker) visitChildren(ctx context.Context, d directory, names []string) error {
	e := new(entry)
	for _, name := range names {
		*e = entry{path: join(d.path, name)}
		err := w.visitChild(ctx, d, name, e)
		canSkip := w.running && isMissing(err)
		if err != nil && !canSkip {
			return err
		}
	}
	return nil
}

// isMissing reports whether an error means that there is no file at a path. ELOOP counts too: callers do not follow
// symbolic links, so they get that error if they run into one.
func isMissing(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP)
}

func (w *walker) visitChild(ctx context.Context, d directory, name string, e *entry) (err error) {
	if ctx.Err() != nil || w.omit[e.path] {
		return context.Cause(ctx)
	}
	if w.statOnly {
		err = unix.Fstatat(d.handle, name, &e.stat, unix.AT_SYMLINK_NOFOLLOW)
	}
	if !w.statOnly || e.isDir() {
		e.handle, err = unix.Openat(d.handle, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if err == nil {
			defer unix.Close(e.handle)
			err = unix.Fstat(e.handle, &e.stat)
		}
	}
	isDeleted := errors.Is(err, unix.ENOENT)
	if isDeleted && strings.HasPrefix(name, whiteoutPrefix) {
		return nil // The deleted file has a name that begins with ".wh.". No layer can express that deletion.
	}
	if err := checkPath(e.path, d.depth+1); err != nil {
		return err
	}
	switch {
	case isDeleted:
		return w.whiteout(d, name)
	case err != nil:
		return unreadable(e.path, err)
	case e.isDir():
		return w.descend(ctx, d, e)
	case e.isFile():
		return w.visit(e)
	case d.depth == 0 || w.hasOverlayXattr(d.upper, "origin"):
		// This entry is a socket or a device, so it is not saved. But it may have replaced a file of the image, so save
		// a whiteout (a deletion marker) to hide that file.
		//
		// A whiteout is safe only if its parent directory also exists in the image. The root always does, and overlayfs
		// marks other such directories with the attribute "origin". In a directory that the container has created,
		// overlayfs would not hide the whiteout, and would list it as a file that cannot be opened.
		return w.whiteout(d, name)
	}
	return nil
}

func (w *walker) whiteout(d directory, name string) error {
	if d.saveAll {
		return nil
	}
	return w.visit(&entry{path: path.Join(d.path, whiteoutPrefix+name)})
}

func (w *walker) descend(ctx context.Context, parent directory, e *entry) error {
	if err := w.visit(e); err != nil {
		return err
	}
	d := directory{path: e.path, depth: parent.depth + 1, handle: e.handle, saveAll: parent.saveAll}
	if parent.upper != nil {
		upper, err := openDir(int(parent.upper.Fd()), path.Base(e.path))
		if err == nil {
			defer upper.Close()
			d.upper = upper
		} else if !errors.Is(err, unix.ENOENT) {
			return unreadable(e.path, err)
		}
	}
	// In three cases, the directory is saved with all its files and replaces the image's directory at the same path:
	//   - It is a volume.
	//   - It was deleted and created again, which overlayfs marks as "opaque".
	//   - It was renamed, which overlayfs marks as "redirect". An image layer has no other way to express a rename.
	if !d.saveAll &&
		(w.volumes[d.path] || w.hasOverlayXattr(d.upper, "opaque") || w.hasOverlayXattr(d.upper, "redirect")) {
		d.saveAll, d.upper = true, nil
		if err := w.visit(&entry{path: path.Join(d.path, opaqueMarker)}); err != nil {
			return err
		}
	}
	return w.walkDir(ctx, d)
}

// hasOverlayXattr reports whether overlayfs has set the named extended attribute on a directory of its upper layer. It
// returns false if upper is nil. Linux describes the attributes in Documentation/filesystems/overlayfs.rst.
//
// An attribute that cannot be read counts as set. At worst that makes the saved layer larger, whereas the opposite
// guess could lose files.
func (w *walker) hasOverlayXattr(upper *os.File, name string) bool {
	if upper == nil {
		return false
	}
	_, err := unix.Fgetxattr(int(upper.Fd()), w.from.overlayXattrPrefix()+name, nil)
	return !errors.Is(err, unix.ENODATA)
}

func openDir(parent int, name string) (*os.File, error) {
	fd, err := unix.Openat(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "the directory"), nil
}

// checkPath returns an error if an image cannot hold the path, because the name is reserved or the path is too long or
// too deep.
func checkPath(name string, depth int) error {
	switch {
	case strings.HasPrefix(path.Base(name), whiteoutPrefix):
		return fmt.Errorf("%w: in an image, a name that begins with %q stands for a deleted file: rename or delete %s",
			runtime.ErrCannotSave, whiteoutPrefix, quoted(name))
	case len(name) >= maxPath || depth > maxDepth:
		return fmt.Errorf("%w: a path can have at most %d bytes and %d levels: move or delete %s",
			runtime.ErrCannotSave, maxPath, maxDepth, quoted(name))
	}
	return nil
}
