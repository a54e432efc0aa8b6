package batch

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
)

const (
	// heldInMemory is how many bytes a backlog keeps before it uses files.
	heldInMemory = 8 << 20
	// segmentSize lets 64 GiB of output wait in a thousand open files.
	segmentSize = 64 << 20
	// entryCost is roughly the memory for an item without output.
	entryCost = 128
)

// backlog holds the output of items that have ended before an earlier one. What does not fit into
// its share of memory goes into temporary files, and then costs 32 bytes of memory for each item.
// A file is removed when its last item was taken, so that the disk has little more than what waits.
type backlog struct {
	items  int // of the batch
	memory map[int]printout
	room   int // bytes that memory may still take

	segmentSize int64      // beyond which a file gets no further item
	segments    []*segment // the last one gets the next item
	extents     []extent   // by index; nil until it is needed
}

// segment is one of the backlog's temporary files. It holds the output of many items, and is removed
// when the last of them has been taken.
type segment struct {
	file  *os.File
	items int // that have not been taken
	size  int64
}

// extent is where a file has an item's stdout, which its stderr and its tag follow.
type extent struct {
	in                  *segment // nil: the item is in no file
	offset              int64
	stdout, stderr, tag uint32
}

func newBacklog(items, memory int) *backlog {
	return &backlog{items: items, memory: make(map[int]printout), room: memory, segmentSize: segmentSize}
}

func (p printout) cost() int { return cap(p.stdout) + cap(p.stderr) + cap(p.tag) + entryCost }

// put keeps the output of an item.
func (b *backlog) put(index int, p printout) error {
	if index < 0 || index >= b.items {
		return fmt.Errorf("the cluster has sent a result for item %d, but the batch has %s", index, items(b.items))
	}
	if p.cost() <= b.room {
		b.memory[index], b.room = p, b.room-p.cost()
		return nil
	}
	if b.extents == nil {
		b.extents = make([]extent, b.items)
	}
	if n := len(b.segments); n == 0 || b.segments[n-1].size >= b.segmentSize {
		file, err := temporaryFile()
		if err != nil {
			return fileError(err)
		}
		b.segments = append(b.segments, &segment{file: file})
	}
	s := b.segments[len(b.segments)-1]
	b.extents[index] = extent{s, s.size, uint32(len(p.stdout)), uint32(len(p.stderr)), uint32(len(p.tag))}
	s.items++
	for _, stream := range [][]byte{p.stdout, p.stderr, p.tag} {
		if _, err := s.file.WriteAt(stream, s.size); err != nil {
			return fileError(err)
		}
		s.size += int64(len(stream))
	}
	return nil
}

// take removes the output of an item, if the backlog has it.
func (b *backlog) take(index int) (p printout, ok bool, err error) {
	if p, ok = b.memory[index]; ok {
		delete(b.memory, index)
		b.room += p.cost()
		return p, true, nil
	}
	if index >= len(b.extents) || b.extents[index].in == nil {
		return p, false, nil
	}
	at := b.extents[index]
	b.extents[index] = extent{}
	streams := at.stdout + at.stderr
	all := make([]byte, streams+at.tag)
	if _, err = at.in.file.ReadAt(all, at.offset); err != nil {
		return p, false, fileError(err)
	}
	if at.in.items--; at.in.items == 0 {
		at.in.close()
		b.segments = slices.DeleteFunc(b.segments, func(s *segment) bool { return s == at.in })
	}
	return printout{all[:at.stdout], all[at.stdout:streams], all[streams:]}, true, nil
}

func (b *backlog) close() {
	for _, s := range b.segments {
		s.close()
	}
}

func (s *segment) close() { _ = s.file.Close() } // its content is no longer needed

func fileError(err error) error {
	return fmt.Errorf("keep the output that waits for an earlier item: %w\n(set TMPDIR to a directory with enough space, or print all results again with --unordered and without --skip)", err)
}

// temporaryFile returns a file that the system removes when it is closed, also if the process is killed.
func temporaryFile() (*os.File, error) {
	name, flags := filepath.Join(os.TempDir(), "ecsctl-batch-"+rand.Text()), os.O_RDWR|os.O_CREATE|os.O_EXCL
	if runtime.GOOS == "windows" {
		const deleteOnClose = 0x04000000 // FILE_FLAG_DELETE_ON_CLOSE
		return os.OpenFile(name, flags|deleteOnClose, 0o600)
	}
	file, err := os.OpenFile(name, flags, 0o600)
	if err != nil {
		return nil, err
	}
	if err := os.Remove(name); err != nil {
		_ = file.Close() // it is empty
		return nil, err
	}
	return file, nil
}
