package savewriter

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"ecs/proto/api"
)

// maxListingMemory limits a listing, in bytes. It is enough for about half a million files. Only tests change it.
var maxListingMemory = 80 << 20

var errTooMany = errors.New("the files are too many for a listing")

// listing describes what Write would write for a container, without the content.
type listing struct {
	Files map[string]record // by path
	// Borrows means that some of them may be unchanged files of the image; see survey.
	Borrows bool
	root    uint64 // the stamp of the top directory, which no layer has
}

// fingerprint is the same for two listings only if nothing has changed from the beginning of the first until the beginning
// of the second. A file that came and went meanwhile has changed the stamp of its directory. It is 0 if any stamp is.
func (l listing) fingerprint() uint64 {
	if l.root == 0 {
		return 0
	}
	sum := l.root
	for path, r := range l.Files {
		if r.Stamp == 0 {
			return 0
		}
		sum += hashOf(xxhash.Sum64String(path), r.Stamp, uint64(r.Kind))
	}
	return sum
}

type kind uint8

const (
	absent kind = iota
	deleted
	file // or a symbolic link, or a named pipe
	mergedDir
	opaqueDir
)

func (k kind) isDir() bool { return k >= mergedDir }

// record describes one path of a listing.
type record struct {
	// Stamp changes whenever the file does. It is 0 if that cannot be promised.
	Stamp uint64
	Size  int64 // in bytes, divided among the file's names
	Kind  kind
	Layer uint8  // the index of the layer that has this version, once it is saved
	group uint64 // is the same for the hard links of a file, and 0 if it has one name
}

func (r record) same(as record) bool { return r.Kind == as.Kind && r.Stamp == as.Stamp && r.Stamp != 0 }

func hashOf(numbers ...uint64) uint64 {
	text := make([]byte, 0, 128)
	for _, n := range numbers {
		text = binary.LittleEndian.AppendUint64(text, n)
	}
	return xxhash.Sum64(text) | 1
}

// stampOf relies on ctime, which no program can set. Times are only compared for equality, so the clock may be set back.
func stampOf(s *unix.Stat_t) uint64 {
	return hashOf(s.Dev, s.Ino, uint64(s.Ctim.Nano()), uint64(s.Mtim.Nano()), uint64(s.Size), uint64(s.Mode), uint64(s.Nlink))
}

// fileClock returns the time that Linux would give to a file now. It advances only every few milliseconds.
func fileClock() time.Time {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &now) // every kernel has this clock
	return time.Unix(now.Unix())
}

// isRecent reports whether a change after the time settled could leave a file with the same ctime.
func isRecent(s *unix.Stat_t, settled time.Time) bool {
	if s.Ctim.Nsec == 0 { // the file system may keep only seconds
		settled = settled.Add(-time.Second)
	}
	changed := time.Unix(s.Ctim.Unix())
	return !changed.Before(settled) && time.Until(changed) < time.Second // a later time is from before the clock was set back
}

// list lists the files of a container. If they are not frozen, it leaves out those that vanish meanwhile. It
// replaces the content of files, because filling new memory would prolong a freeze.
func list(ctx context.Context, from Source, frozen bool, files map[string]record) (listing, error) {
	clear(files)
	l, w := listing{Files: files}, newWalker(from)
	w.makeLean(frozen)
	settled, memory, mapped := fileClock().Add(-from.Writers.Lag), 0, map[string]inode{}
	var root unix.Stat_t
	if unix.Fstat(int(from.Root.Fd()), &root) == nil && !isRecent(&root, settled) {
		l.root = stampOf(&root)
	}
	note := func(e *entry) error {
		dir, name := split(e.path)
		at, r := e.path, record{Kind: file, Stamp: stampOf(&e.stat)}
		switch {
		case name == opaqueMarker:
			at, r = dir, l.Files[dir]
			r.Kind = opaqueDir
		case e.kind() == 0:
			at, r.Kind = join(dir, strings.TrimPrefix(name, whiteoutPrefix)), deleted
		case e.isDir():
			r.Kind = mergedDir
		case e.isRegular():
			if r.Size = e.stat.Size; e.stat.Nlink > 1 {
				r.Size, r.group = r.Size/int64(e.stat.Nlink), hashOf(e.stat.Dev, e.stat.Ino)
			}
		}
		if isRecent(&e.stat, settled) {
			r.Stamp = 0
		} else if from.Writers.mayChange(e) {
			mapped[at] = e.inode()
		}
		l.Files[at] = r
		if memory += len(at) + mapEntry; memory > maxListingMemory {
			return errTooMany
		}
		return nil
	}
	var err error
	if l.Borrows, err = survey(ctx, w, note); err == nil && l.Borrows {
		memory = 0
		err = w.walk(ctx, from.Upper, note)
	}
	if err != nil {
		return l, err
	}
	l.stampContent(ctx, from, mapped)
	return l, context.Cause(ctx)
}

// stampContent makes the stamps of some files depend on their content.
func (l listing) stampContent(ctx context.Context, from Source, files map[string]inode) {
	finder, sums := finder{root: from.Root}, map[inode]uint64{}
	defer finder.close()
	buffer := sync.OnceValue(func() []byte { return make([]byte, copyAtOnce) })
	for path, inode := range files {
		if _, done := sums[inode]; !done {
			sums[inode] = 0
			_ = finder.with(path, func(e *entry) (err error) { // the file then counts as changed, and copying it reports the error
				sums[inode], err = contentSum(ctx, e, buffer())
				return err
			})
		}
		r := l.Files[path]
		if r.Stamp = hashOf(r.Stamp, sums[inode]); sums[inode] == 0 {
			r.Stamp = 0
		}
		l.Files[path] = r
	}
}

// contentSum returns 0 after an error.
func contentSum(ctx context.Context, e *entry, buffer []byte) (uint64, error) {
	if !e.isRegular() || e.stat.Size > api.MaxImageBytes {
		return 0, errMoved
	}
	f, err := e.open()
	if err != nil {
		return 0, err
	}
	defer f.Close()
	for sum, content := xxhash.New(), io.LimitReader(f, e.stat.Size); err == nil && ctx.Err() == nil; {
		var n int
		if n, err = content.Read(buffer); err == io.EOF {
			return sum.Sum64() | 1, nil
		}
		_, _ = sum.Write(buffer[:n]) // never fails
	}
	return 0, errors.Join(err, ctx.Err())
}
