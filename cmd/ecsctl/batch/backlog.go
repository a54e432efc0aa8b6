package batch

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"ecs/cmd/ecsctl/batch/spool"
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
// its share of memory goes into temporary files, and then costs no memory.
// A file is removed when its last item was taken, so that the disk has little more than what waits.
type backlog struct {
	items  int // of the batch
	memory map[int]printout
	room   int // bytes that memory may still take

	segmentSize int64      // beyond which a file gets no further item
	segments    []*segment // the last one gets the next item
	created     uint32     // how many segments there have been
	extents     *os.File   // has the extent of each item at its index; nil until it is needed
}

// segment is one of the backlog's temporary files. It holds the output of many items, and is removed
// when the last of them has been taken.
type segment struct {
	number uint32 // from 1
	file   *os.File
	items  int // that have not been taken
	size   int64
}

// extent is where a file has an item's stdout, which its stderr and its tag follow.
type extent struct {
	Offset              int64
	Segment             uint32 // 0: the item is in no file
	Stdout, Stderr, Tag uint32
}

// extentSize is the size of an encoded extent.
const extentSize = 24

func newBacklog(items, memory int) *backlog {
	return &backlog{items: items, memory: make(map[int]printout), room: memory, segmentSize: segmentSize}
}

func (p printout) cost() int { return cap(p.stdout) + cap(p.stderr) + cap(p.tag) + entryCost }

// put keeps the output of an item.
func (b *backlog) put(index int, p printout) (err error) {
	if index < 0 || index >= b.items {
		return fmt.Errorf("the cluster has sent a result for item %d, but the batch has %s", index, items(b.items))
	}
	if p.cost() <= b.room {
		b.memory[index], b.room = p, b.room-p.cost()
		return nil
	}
	if b.extents == nil {
		if b.extents, err = spool.File(); err != nil {
			return fileError(err)
		}
	}
	if n := len(b.segments); n == 0 || b.segments[n-1].size >= b.segmentSize {
		file, err := spool.File()
		if err != nil {
			return fileError(err)
		}
		b.created++
		b.segments = append(b.segments, &segment{number: b.created, file: file})
	}
	s := b.segments[len(b.segments)-1]
	at := extent{s.size, s.number, uint32(len(p.stdout)), uint32(len(p.stderr)), uint32(len(p.tag))}
	if err := binary.Write(io.NewOffsetWriter(b.extents, int64(index)*extentSize), binary.LittleEndian, at); err != nil {
		return fileError(err)
	}
	s.items++
	for _, stream := range [][]byte{p.stdout, p.stderr, p.tag} {
		if _, err := s.file.WriteAt(stream, s.size); err != nil {
			return fileError(err)
		}
		s.size += int64(len(stream))
	}
	return nil
}

// take removes the output of an item, if the backlog has it. An item must not be taken twice.
func (b *backlog) take(index int) (p printout, ok bool, err error) {
	if p, ok = b.memory[index]; ok {
		delete(b.memory, index)
		b.room += p.cost()
		return p, true, nil
	}
	if len(b.segments) == 0 {
		return p, false, nil
	}
	var at extent
	err = binary.Read(io.NewSectionReader(b.extents, int64(index)*extentSize, extentSize), binary.LittleEndian, &at)
	if err != nil && !errors.Is(err, io.EOF) {
		return p, false, fileError(err)
	}
	i := slices.IndexFunc(b.segments, func(s *segment) bool { return s.number == at.Segment })
	if i < 0 {
		return p, false, nil
	}
	s, streams := b.segments[i], at.Stdout+at.Stderr
	all := make([]byte, streams+at.Tag)
	if _, err = s.file.ReadAt(all, at.Offset); err != nil {
		return p, false, fileError(err)
	}
	if s.items--; s.items == 0 {
		s.close()
		b.segments = slices.Delete(b.segments, i, i+1)
	}
	return printout{all[:at.Stdout], all[at.Stdout:streams], all[streams:]}, true, nil
}

func (b *backlog) close() {
	if b.extents != nil {
		_ = b.extents.Close() // its content is no longer needed
	}
	for _, s := range b.segments {
		s.close()
	}
}

func (s *segment) close() { _ = s.file.Close() } // its content is no longer needed

func fileError(err error) error {
	return fmt.Errorf("keep the output that waits for an earlier item: %w\n(set TMPDIR to a directory with enough space, or print all results again with --unordered and without --skip)", err)
}
