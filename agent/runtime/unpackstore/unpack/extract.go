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
	"sync"

	"github.com/containerd/containerd/v2/pkg/archive"
	"github.com/containerd/log"
	"github.com/moby/sys/userns"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime/overlaymount"
	"ecs/internal/tarfile"
)

// containerd's archive library keeps the name of each file and the header of each directory in memory until its tar
// ends. To limit that memory, a layer is passed to the library in several parts.
const (
	// partMemory is how many bytes of memory containerd's library may hold for one part of a tar. Once the library
	// holds more, a new part begins.
	partMemory = 4 << 20
	// entryMemory is the estimated memory in bytes for one tar entry or one PAX record, not counting its strings.
	entryMemory = 200
)

var errSetUp = errors.New("prepare the directory of a layer")

// Possible reports whether this process can unpack layers. Setting the extended attributes of overlayfs requires root
// on the host. Root in a user namespace is not enough.
func Possible() bool { return os.Geteuid() == 0 && !userns.RunningInUserNS() }

// silenceLibrary turns off containerd's warnings, because a layer could cause one for each of its files.
var silenceLibrary = sync.OnceFunc(func() { log.L.Logger.SetLevel(log.PanicLevel) })

// extraction unpacks one layer, which is a tar archive. It is also the io.Reader from which containerd's archive
// library reads the tar. To limit the library's memory, the tar is split into parts. Read returns io.EOF at the end of
// each part, and applyParts then calls the library again for the next part.
type extraction struct {
	from      io.Reader
	budget    *Budget
	footprint tarfile.Footprint
	result    Result
	// parent is the directory that contains the previous entry of the tar.
	parent string
	// dirTimes collects the modification time of each directory in a temporary file, so that the times can be restored
	// after unpacking.
	dirTimes *gob.Encoder

	// memory is the estimated number of bytes that containerd's library holds for the current part of the tar.
	memory int
	// ending is true if Read must return io.EOF after the current tar entry. That early EOF makes containerd's library
	// free its memory. The library is then called again for the rest of the tar.
	ending bool
	// left is the number of bytes of the current tar entry that are still unread. It is valid only if x.ending is true.
	left int64
}

// dirTime is the modification time of a directory. Creating files in the directory changes that time, so it is set
// again after the whole tar has been unpacked.
type dirTime struct {
	Path string
	Time unix.Timespec
}

// extract writes the files of a tar into dir.
func extract(ctx context.Context, dir string, from io.Reader, budget *Budget) (Result, error) {
	silenceLibrary()
	// Possible must be called before the chroot below. It reads from /proc whether the process is in a user namespace,
	// and caches the answer. containerd's library needs that answer after the chroot, when /proc is out of reach.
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
	x := &extraction{from: from, budget: budget, dirTimes: gob.NewEncoder(times)}
	setUpErr := overlaymount.Isolated(func() error {
		// The chroot affects only this thread, because Isolated has separated the thread from the rest of the process.
		if err := cmp.Or(unix.Chroot(dir), unix.Chdir("/")); err != nil {
			return err
		}
		unix.Umask(0)
		err = x.applyParts(ctx)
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

func (x *extraction) applyParts(ctx context.Context) error {
	for {
		x.memory, x.ending = 0, false
		_, err := archive.Apply(ctx, "/", x, archive.WithFilter(x.accept), archive.WithConvertWhiteout(x.admit))
		if err != nil || !x.ending {
			return err
		}
	}
}

func (x *extraction) Read(p []byte) (int, error) {
	if !x.ending {
		return x.from.Read(p)
	}
	if x.left == 0 {
		return 0, io.EOF
	}
	n, err := x.from.Read(p[:min(int64(len(p)), x.left)])
	x.left -= int64(n)
	return n, err
}

// accept implements archive.Filter. It rejects an entry whose path leaves the image or is too long. It also creates the
// entry's missing parent directories.
func (x *extraction) accept(h *tar.Header) (bool, error) {
	switch {
	case strings.HasPrefix(h.Name+"/", "../"):
		return false, fmt.Errorf("the file %.100q is outside of the image", h.Name)
	case len(h.Name) > unix.PathMax || len(h.Linkname) > unix.PathMax:
		return false, fmt.Errorf("the path or the link of the file %.100q is too long", h.Name)
	case h.Typeflag == tar.TypeXGlobalHeader:
		return false, nil
	}
	if parent := path.Dir(path.Join("/", h.Name)); parent != x.parent {
		x.parent = parent
		return true, x.makeImplied(parent)
	}
	return true, nil
}

// makeImplied creates a missing directory and its missing parents. It marks each with overlaymount.ImpliedMark, to
// record that the tar had no entry for the directory. If a symbolic link or another file is in the way, makeImplied
// leaves the path for containerd's library to handle.
func (x *extraction) makeImplied(dir string) error {
	if _, err := os.Lstat(dir); dir == "/" || !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := x.makeImplied(path.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		// The error is ignored. containerd's library tries to create the directory again when it writes the entry, and
		// then reports any error.
		return nil
	}
	x.result.Implies = true
	return cmp.Or(os.Lchown(dir, 0, 0), unix.Lsetxattr(dir, overlaymount.ImpliedMark, nil, 0))
}

// admit checks an entry against the limits on disk space and memory. It is registered as the archive.ConvertWhiteout
// hook, because containerd's library calls that hook before it writes each entry. The argument at is the entry's path
// after the symbolic links in its parent directories have been resolved.
func (x *extraction) admit(h *tar.Header, at string) (write bool, err error) {
	var content int64
	if h.Typeflag == tar.TypeReg {
		content = h.Size
	}
	need := x.footprint.Add(at, content)
	x.result.Bytes += need
	written := x.budget.written.Add(need)
	if written > x.budget.Bytes {
		return false, ErrTooLarge
	}
	write, err = archive.OverlayConvertWhiteout(h, at)
	if !write || err != nil {
		return false, err
	}
	sparse := false
	x.memory += entryMemory + len(at)
	for name, value := range h.PAXRecords {
		x.memory += entryMemory + len(name) + len(value)
		sparse = sparse || strings.HasPrefix(name, "GNU.sparse.")
	}
	if x.memory > 4*partMemory {
		return false, errors.New("it has too many sparse files or attributes in a row")
	}
	// The tar is split into parts to limit memory. It cannot be split right after a sparse file, because the header of
	// such a file does not tell where its entry ends.
	x.ending = x.memory > partMemory && !sparse
	x.left = tarfile.Padded(content)
	if h.Typeflag == tar.TypeDir {
		return true, x.keepDirectory(h, at)
	}
	return true, nil
}

// keepDirectory records the modification time of a directory. It also saves memory by replacing the header's strings
// with copies. The original strings point into the raw header text, which can be a megabyte long. containerd's library
// holds on to each directory's header, so without the copies that text could not be freed.
func (x *extraction) keepDirectory(h *tar.Header, at string) error {
	if x.result.Implies {
		// A tar may list a directory after the files in it. In that case makeImplied has already created the directory
		// and marked it as missing from the tar. The mark is now wrong, so remove it.
		_ = unix.Lremovexattr(at, overlaymount.ImpliedMark)
	}
	records := make(map[string]string)
	for name, value := range h.PAXRecords {
		records[strings.Clone(name)] = strings.Clone(value)
	}
	*h = tar.Header{
		Typeflag:   h.Typeflag,
		Name:       strings.Clone(at),
		Mode:       h.Mode,
		Uid:        h.Uid,
		Gid:        h.Gid,
		ModTime:    h.ModTime,
		AccessTime: h.AccessTime,
		PAXRecords: records,
	}
	modTime := unix.Timespec{Sec: max(0, h.ModTime.Unix()), Nsec: int64(h.ModTime.Nanosecond())}
	return x.dirTimes.Encode(dirTime{at, modTime})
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
