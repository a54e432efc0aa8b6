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

// The library keeps the name of each file and the header of each directory until its tar ends. So it gets a layer in
// parts, each of which ends after partMemory bytes of those. An entry counts with entryMemory besides its texts.
const partMemory, entryMemory = 4 << 20, 200

var errSetUp = errors.New("prepare the directory of a layer")

// Possible reports whether this process can unpack layers. The marks of overlayfs need the machine's own root.
func Possible() bool { return os.Geteuid() == 0 && !userns.RunningInUserNS() }

// silenceLibrary turns off containerd's warnings, because a layer could cause one for each of its files.
var silenceLibrary = sync.OnceFunc(func() { log.L.Logger.SetLevel(log.PanicLevel) })

// extraction writes the files of one layer. It is also the reader of the current part.
type extraction struct {
	from      io.Reader
	budget    *Budget
	footprint tarfile.Footprint
	result    Result
	parent    string       // of the last entry
	dirTimes  *gob.Encoder // of dirTime

	memory int   // that the library holds for this part
	ending bool  // this part ends after the current entry
	left   int64 // of that entry, in bytes
}

// dirTime is the time of a directory, which the files of later parts would change.
type dirTime struct {
	Path string
	Time unix.Timespec
}

// extract writes the files of a tar into dir.
func extract(ctx context.Context, dir string, from io.Reader, budget *Budget) (Result, error) {
	silenceLibrary()
	if !Possible() { // this also reads /proc for the library, which will not see it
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
	failed := overlaymount.Isolated(func() error {
		if err := cmp.Or(unix.Chroot(dir), unix.Chdir("/")); err != nil { // of this thread alone
			return err
		}
		unix.Umask(0)
		if err = x.applyParts(ctx); err == nil {
			err = restoreTimes(io.NewSectionReader(times, 0, math.MaxInt64))
		}
		return nil
	})
	if failed != nil {
		return Result{}, fmt.Errorf("%w: %w", errSetUp, failed)
	}
	return x.result, err
}

func (x *extraction) applyParts(ctx context.Context) error {
	for {
		x.memory, x.ending = 0, false
		if _, err := archive.Apply(ctx, "/", x, archive.WithFilter(x.accept), archive.WithConvertWhiteout(x.admit)); err != nil || !x.ending {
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

// accept implements archive.Filter.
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
		return true, x.imply(parent)
	}
	return true, nil
}

// imply makes a missing directory and its parents, and marks them. It leaves links and other obstacles to the library.
func (x *extraction) imply(dir string) error {
	if _, err := os.Lstat(dir); dir == "/" || !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := x.imply(path.Dir(dir)); err != nil || os.Mkdir(dir, 0o755) != nil {
		return err
	}
	x.result.Implies = true
	return cmp.Or(os.Lchown(dir, 0, 0), unix.Lsetxattr(dir, overlaymount.ImpliedMark, nil, 0))
}

// admit is called before each entry is written, with the path that results from the links on its way. It implements
// archive.ConvertWhiteout.
func (x *extraction) admit(h *tar.Header, at string) (write bool, err error) {
	var content int64
	if h.Typeflag == tar.TypeReg {
		content = h.Size
	}
	need := x.footprint.Add(at, content)
	if x.result.Bytes += need; x.budget.written.Add(need) > x.budget.Bytes {
		return false, ErrTooLarge
	}
	if write, err = archive.OverlayConvertWhiteout(h, at); !write || err != nil {
		return false, err
	}
	sparse := false
	x.memory += entryMemory + len(at)
	for name, value := range h.PAXRecords {
		x.memory, sparse = x.memory+entryMemory+len(name)+len(value), sparse || strings.HasPrefix(name, "GNU.sparse.")
	}
	if x.memory > 4*partMemory {
		return false, errors.New("it has too many sparse files or attributes in a row")
	}
	// The header of a sparse file does not tell where its entry ends.
	x.ending, x.left = x.memory > partMemory && !sparse, tarfile.Padded(content)
	if h.Typeflag == tar.TypeDir {
		return true, x.keepDirectory(h, at)
	}
	return true, nil
}

// keepDirectory notes the time of a directory. It also detaches the header, which the library keeps, from the text
// that it was parsed from. That can be a megabyte long whatever the header contains.
func (x *extraction) keepDirectory(h *tar.Header, at string) error {
	if x.result.Implies {
		_ = unix.Lremovexattr(at, overlaymount.ImpliedMark) // a tar may list a directory after its files
	}
	records := make(map[string]string)
	for name, value := range h.PAXRecords {
		records[strings.Clone(name)] = strings.Clone(value)
	}
	*h = tar.Header{Typeflag: h.Typeflag, Name: strings.Clone(at), Mode: h.Mode, Uid: h.Uid, Gid: h.Gid, ModTime: h.ModTime, AccessTime: h.AccessTime, PAXRecords: records}
	return x.dirTimes.Encode(dirTime{at, unix.Timespec{Sec: max(0, h.ModTime.Unix()), Nsec: int64(h.ModTime.Nanosecond())}})
}

func restoreTimes(list io.Reader) error {
	for times := gob.NewDecoder(list); ; {
		var dir dirTime
		if err := times.Decode(&dir); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if info, err := os.Lstat(dir.Path); err != nil || !info.IsDir() {
			continue // a later entry has replaced it
		}
		if err := unix.UtimesNano(dir.Path, []unix.Timespec{dir.Time, dir.Time}); err != nil {
			return err
		}
	}
}
