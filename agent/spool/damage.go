package spool

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// ErrDamaged means that a file of the stream was changed, cut or deleted, or that the disk can't
// read it. The spool has logged the file's name.
var ErrDamaged = errors.New("the output is damaged on this node")

// logDamage logs that one of the record's files is damaged.
func (r *record) logDamage(suffix string, cause error) {
	r.spool.log.Error("a file of the output spool is damaged", "task", string(r.tok.Task), "attempt", r.tok.Attempt, "file", r.path(suffix), "err", cause)
}

// markDamaged notes that the stream's file is damaged, and logs that once. See refusesLocked.
func (s *stream) markDamaged(cause error) {
	s.mu.Lock()
	known := s.mu.damaged
	s.mu.damaged = true
	s.mu.Unlock()
	if !known {
		s.record.logDamage(s.suffix, cause)
	}
}

// damaged reports whether damage was found in the record's description, streams or tar.
func (r *record) damaged() bool {
	found := r.undescribed
	for _, s := range r.parts() {
		s.mu.Lock()
		found = found || s.mu.damaged
		s.mu.Unlock()
	}
	return found
}

// refusesLocked reports whether a reader gets ErrDamaged whichever block it asks for. That is so if
// the checksums can't tell which blocks of a damaged file are intact. The caller holds mu.
func (s *stream) refusesLocked() bool {
	covered := s.mu.sums.from == 0 && s.mu.sums.end == s.mu.kept
	return s.mu.damaged && !covered
}

// errOpen marks an error of opening a file that says nothing about the file, such as a lack of
// descriptors.
var errOpen = errors.New("open the output")

// blockFile reads the blocks of a file and checks them. It holds the last one, because a chunk can
// be smaller than a block.
type blockFile struct {
	file *os.File // opened when first needed
	from int64    // the offset of data in the stream
	data []byte
}

// held returns at most n bytes from an offset on, or none if the last block does not have them.
func (f *blockFile) held(offset, n int64) []byte {
	if offset < f.from || offset >= f.from+int64(len(f.data)) {
		return nil
	}
	rest := f.data[offset-f.from:]
	return rest[:min(n, int64(len(rest)))]
}

// load reads a block from a position in the file. Every error but errOpen means that the file does
// not have the block.
func (f *blockFile) load(path string, b block, position int64) (err error) {
	if f.file == nil {
		if f.file, err = os.Open(path); errors.Is(err, fs.ErrNotExist) {
			return err
		} else if err != nil {
			return fmt.Errorf("%w: %w", errOpen, err)
		}
	}
	size := int(b.end - b.from)
	if cap(f.data) < size {
		f.data = make([]byte, max(size, ChunkBytes))
	}
	data := f.data[:size]
	f.data = data[:0]
	_, err = f.file.ReadAt(data, position)
	switch {
	case errors.Is(err, io.EOF):
		return fmt.Errorf("it ends before byte %d", position+int64(size))
	case err != nil:
		return err
	case !b.unchecked && checksum(0, data) != b.crc:
		return fmt.Errorf("the block at byte %d: %w", position, errChecksum)
	}
	f.from, f.data = b.from, data
	return nil
}

func (f *blockFile) close() {
	if f.file != nil {
		_ = f.file.Close() // was only read
		f.file = nil
	}
}
