package savewriter

import (
	"context"
	"encoding/binary"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"ecs/proto/api"
)

// maxListingMemory is how many bytes of memory the list of a container's changed files may use. That is enough for
// about half a million files. It is a variable only so that tests can change it.
var maxListingMemory = 80 << 20

var errTooManyFiles = errors.New("the files are too many for a listing")

// listing describes the files that have to be stored when a container is saved. It holds only their metadata.
type listing struct {
	// Files holds the record of each path.
	Files map[string]record
	// Borrows is true if the listing may include paths from the container's image that the container has not touched.
	// For example, a and b are hard links to one file in the image, and the container changes only a. Then b has to be
	// saved too, because a hard link cannot point into another layer.
	Borrows bool
	// rootStamp is a hash of the root directory's metadata. The root directory is not in Files, because a layer has no
	// entry for it.
	rootStamp uint64
}

// fingerprint returns a hash of the listing. It returns 0 if the hash would be unreliable, because some file could
// change without changing the hash.
//
// If two listings have the same nonzero fingerprint, no file changed between the start of the first listing and the
// start of the second. Even a file that was created and deleted in between is noticed, because it has changed the ctime
// of its directory.
func (l listing) fingerprint() uint64 {
	if l.rootStamp == 0 {
		return 0
	}
	sum := l.rootStamp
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
	file // This kind covers regular files, symbolic links and named pipes.
	mergedDir
	opaqueDir
)

func (k kind) isDir() bool { return k >= mergedDir }

// record describes one path of a listing.
type record struct {
	// Stamp is a hash that shows whether the file has changed between two listings. It is 0 if no reliable hash exists,
	// for example because the file was written so recently that another write could get the same ctime. A file with a
	// Stamp of 0 always counts as changed.
	Stamp uint64
	// Size is the size of the file's data in bytes, without holes. It is divided by the number of hard links, so that a
	// sum counts each file once.
	Size int64
	Kind kind
	// Layer says which saved layer holds this version of the file, counting from 0 at the bottom. It is set after the
	// file has been saved.
	Layer uint8
	// holes is the size of the file's holes in bytes, divided by the number of hard links.
	holes int64
	// linkGroup has the same value for all hard links of a file. It is 0 if the file has only one name.
	linkGroup uint64
}

func (r record) same(as record) bool { return r.Kind == as.Kind && r.Stamp == as.Stamp && r.Stamp != 0 }

func hashOf(numbers ...uint64) uint64 {
	text := make([]byte, 0, 128)
	for _, n := range numbers {
		text = binary.LittleEndian.AppendUint64(text, n)
	}
	return xxhash.Sum64(text) | 1
}

// stampOf returns a hash of a file's metadata, which is used to detect that the file has changed. The hash includes
// ctime because, unlike mtime, no program can set it. Two hashes are only compared for equality, so a change is
// detected even if the system clock was set back and the new ctime is earlier than the old one.
func stampOf(s *unix.Stat_t) uint64 {
	return hashOf(s.Dev, s.Ino, uint64(s.Ctim.Nano()), uint64(s.Mtim.Nano()),
		uint64(s.Size), uint64(s.Mode), uint64(s.Nlink))
}

// fileClock returns the timestamp that Linux would give to a file now. This clock advances only every few milliseconds.
func fileClock() time.Time {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &now) // The call cannot fail: every kernel has this clock.
	return time.Unix(now.Unix())
}

// isRecent reports whether a file was changed so recently that a further change might not show in its ctime. File
// timestamps are coarse, so two writes in quick succession can get the same ctime. A ctime counts as recent if it is at
// or after cutoff. The caller passes the current time, minus the time that an asynchronous write may still take.
func isRecent(s *unix.Stat_t, cutoff time.Time) bool {
	if s.Ctim.Nsec == 0 {
		// This file system may round ctime down to whole seconds, so a future write could get a ctime up to a second
		// before cutoff.
		cutoff = cutoff.Add(-time.Second)
	}
	changed := time.Unix(s.Ctim.Unix())
	// A ctime can be a second or more in the future if the system clock was set back. Such a file does not count as
	// recent, because a write would now give it a different ctime.
	return !changed.Before(cutoff) && time.Until(changed) < time.Second
}

// list returns the metadata of the container's files that have to be saved. If the container is not frozen, files that
// vanish during the call are left out.
//
// The map passed as the last argument is cleared and reused for the result. Allocating a new map would keep the
// container frozen for longer.
func list(ctx context.Context, from Source, frozen bool, files map[string]record) (listing, error) {
	clear(files)
	l := listing{Files: files}
	w := newWalker(from.withoutAUFS())
	w.setStatOnly(frozen)
	cutoff := fileClock().Add(-from.Writers.Lag)
	memory := 0
	mapped := map[string]inode{}
	var root unix.Stat_t
	if err := unix.Fstat(int(from.Root.Fd()), &root); err == nil && !isRecent(&root, cutoff) {
		l.rootStamp = stampOf(&root)
	}
	addEntry := func(e *entry) error {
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
			r.Size = e.dataBytes()
			r.holes = (e.stat.Size - r.Size) / max(1, int64(e.stat.Nlink))
			if e.stat.Nlink > 1 {
				r.Size /= int64(e.stat.Nlink)
			}
		}
		if e.isFile() && e.stat.Nlink > 1 {
			r.linkGroup = hashOf(e.stat.Dev, e.stat.Ino)
		}
		if isRecent(&e.stat, cutoff) {
			r.Stamp = 0
		} else if from.Writers.mayChange(e) {
			mapped[at] = e.inode()
		}
		l.Files[at] = r
		memory += len(at) + mapEntryBytes
		if memory > maxListingMemory {
			return errTooManyFiles
		}
		return nil
	}
	var err error
	l.Borrows, err = scan(ctx, w, addEntry)
	if err == nil && l.Borrows {
		memory = 0
		err = w.walk(ctx, from.Upper, addEntry)
	}
	if err != nil {
		return l, err
	}
	l.stampContent(ctx, from, frozen, mapped)
	return l, context.Cause(ctx)
}

// stampContent mixes a hash of each given file's content into the file's Stamp, which otherwise covers only metadata.
// This reveals writes through a memory mapping, which may leave the metadata unchanged.
func (l listing) stampContent(ctx context.Context, from Source, frozen bool, files map[string]inode) {
	finder, sums := finder{root: from.Root}, map[inode]uint64{}
	defer finder.close()
	opener := newOpener(from, frozen)
	defer opener.close()
	buffer := sync.OnceValue(func() []byte { return make([]byte, copyBufferSize) })
	for path, inode := range files {
		if _, done := sums[inode]; !done {
			sums[inode] = 0
			// The error is ignored here. The sum stays 0, so the file counts as changed, and the later attempt to copy
			// the file reports the error.
			_ = finder.with(path, func(e *entry) (err error) {
				sums[inode], err = contentSum(ctx, opener, e, buffer())
				return err
			})
		}
		r := l.Files[path]
		r.Stamp = hashOf(r.Stamp, sums[inode])
		if sums[inode] == 0 {
			r.Stamp = 0
		}
		l.Files[path] = r
	}
}

// contentSum returns a hash of a regular file's content. The hash is 0 only if there is an error.
func contentSum(ctx context.Context, o *opener, e *entry, buffer []byte) (uint64, error) {
	if !e.isRegular() {
		return 0, errChanged
	}
	f, err := o.open(ctx, e)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	data, err := findData(ctx, f, e)
	if err != nil {
		return 0, err
	}
	if data.Bytes() > api.MaxImageBytes {
		return 0, errChanged
	}
	sum := xxhash.New()
	_ = binary.Write(sum, binary.LittleEndian, data) // Writing to a hash never fails.
	if err := copyData(ctx, sum, f, e, data, buffer); err != nil {
		return 0, err
	}
	return sum.Sum64() | 1, nil
}
