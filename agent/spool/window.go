package spool

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"time"
)

const (
	// windowBytes is the size of a window. The writer waits for readers that are more than
	// half of it behind. The other half is for those that connect again, because what was
	// sent over a connection that breaks may not have arrived.
	windowBytes = 32 << 20
	// windowStep is how much space a window takes at once.
	windowStep = 1 << 20
	// windowHeader is the size of a window's header, which holds its encoded sums. They begin with
	// the offset of its first byte, which is all that earlier versions write and read.
	windowHeader = 4 << 10
	// windowBlocks is how many blocks a window has. Their checksums have to fit into its header.
	windowBlocks = 512
)

// pass puts bytes that are not kept into the window if a reader wants them. The caller holds
// writing, and publishes them afterwards.
func (s *stream) pass(p []byte, at int64) {
	if len(p) == 0 || s.writing.noWindow {
		return
	}
	s.mu.Lock()
	wanted := s.mu.live.wanted(time.Now())
	s.mu.Unlock()
	if !wanted {
		s.dropWindow()
		return
	}
	err := s.openWindow(at)
	if err == nil {
		err = s.growWindow(at + int64(len(p)))
	}
	if err == nil {
		err = s.writeWindow(p, at)
	}
	if err != nil {
		s.writing.noWindow = true
		s.dropWindow()
		s.record.warn("attached clients do not get all output", err)
	}
}

// writeWindow writes the bytes from an offset on into the ring. Readers lose the blocks that are
// overwritten before that, and get the new checksums only afterwards.
func (s *stream) writeWindow(p []byte, at int64) error {
	l, size, end := &s.mu.live, s.record.spool.window, at+int64(len(p))
	s.mu.Lock()
	if over := end - size; over > l.base {
		l.base = (over + l.sums.size - 1) / l.sums.size * l.sums.size // a part of a block can't be checked
	}
	s.mu.Unlock()
	for next := max(at, end-size); next < end; {
		place := next % size
		n, err := s.writing.window.WriteAt(p[next-at:][:min(end-next, size-place)], windowHeader+place)
		if err != nil {
			return err
		}
		next += int64(n)
	}
	s.mu.Lock()
	// The runtime sends bytes again that an earlier process has written here but not counted.
	l.sums.Write(p[min(l.sums.end, end)-at:])
	l.sums.forget(l.base)
	s.mu.Unlock()
	return s.writeWindowHeader()
}

// windowBlock returns the block of the window with the byte at an offset, and the sums that it is
// from. They are nil if the window no longer has that byte.
func (s *stream) windowBlock(offset int64) (block, *sums) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := &s.mu.live
	if !l.open || offset < l.base {
		return block{}, nil
	}
	return l.sums.blockAt(offset), l.sums
}

// canHold reports whether there is space for n more bytes once all finished records are evicted.
// Otherwise a window would evict them for nothing.
func (s *Spool) canHold(n int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	free := s.limit - s.mu.disk
	for e := s.mu.inFiles.Front(); e != nil && free < n; e = e.Next() {
		free += e.Value.(*record).disk
	}
	return free >= n
}

// openWindow makes the window if there is none. Its first byte will be that at an offset.
func (s *stream) openWindow(from int64) error {
	if s.writing.window != nil {
		return nil
	}
	f, err := os.OpenFile(s.record.file(s.suffix+suffixWindow), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	s.beginWindow(from) // also after an error, so that dropWindow cleans up
	if err != nil {
		return err
	}
	s.writing.window, s.writing.windowFrom = f, from
	return s.writeWindowHeader()
}

// beginWindow shows readers an empty window that continues at an offset.
func (s *stream) beginWindow(from int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := &s.mu.live
	l.open, l.base, l.sums = true, from, new(sumsFrom(from, s.record.spool.window/windowBlocks))
}

// growWindow reserves space for the window up to an offset, in steps, so that it takes no more from
// finished output than it needs.
func (s *stream) growWindow(end int64) error {
	sp := s.record.spool
	for s.writing.windowSpace < min(end-s.writing.windowFrom, sp.window) {
		step := min(windowStep, sp.window-s.writing.windowSpace)
		if !sp.canHold(step) || !sp.reserve(s.record, step) {
			return errNoSpace
		}
		s.writing.windowSpace += step
	}
	return nil
}

func (s *stream) writeWindowHeader() error {
	s.mu.Lock()
	s.writing.scratch = s.mu.live.sums.encode(s.writing.scratch)
	s.mu.Unlock()
	_, err := s.writing.window.WriteAt(s.writing.scratch, 0)
	return err
}

// skipWindow moves the beginning of the window past lost bytes.
func (s *stream) skipWindow(to int64) {
	if s.writing.window == nil {
		return
	}
	s.beginWindow(to)
	if err := s.writeWindowHeader(); err != nil {
		s.dropWindow()
	}
}

// closeWindow ends writing to the window. Readers may still need it.
func (s *stream) closeWindow() {
	if f := s.writing.window; f != nil {
		s.writing.window = nil
		if err := f.Close(); err != nil {
			s.record.warn("could not close an output file", err)
		}
	}
}

// dropWindow removes the window, if there is one. The caller holds writing.
func (s *stream) dropWindow() {
	s.closeWindow()
	s.mu.Lock()
	was := s.mu.live.open
	s.mu.live.open = false
	s.mu.live.wake()
	s.mu.Unlock()
	if !was || s.record.spool.abandoned.Load() {
		return
	}
	if err := s.record.remove(s.suffix + suffixWindow); err != nil {
		s.record.warn("could not remove an output file", err)
	}
	s.record.spool.unreserve(s.record, s.writing.windowSpace)
	s.writing.windowSpace = 0
}

// dropDamagedWindow removes a window that can't be read. A reader that connects again gets a gap
// in its place, and then the later output.
func (s *stream) dropDamagedWindow(cause error) {
	s.record.logDamage(s.suffix+suffixWindow, cause)
	s.writing.Lock()
	defer s.writing.Unlock()
	s.dropWindow()
}

// dropUnwanted removes the window of an ended stream if no reader needs it any more.
func (s *stream) dropUnwanted(now time.Time) {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.mu.Lock()
	wanted := s.mu.live.wanted(now)
	s.mu.Unlock()
	if !wanted {
		s.dropWindow()
	}
}

func (s *stream) hasWindow() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.live.open
}

// resumeWindow continues the window of an earlier process. Its reader is awaited. The caller
// holds writing and mu.
func (s *stream) resumeWindow() {
	f, err := os.OpenFile(s.record.path(s.suffix+suffixWindow), os.O_RDWR, 0o600)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	header, stored := make([]byte, windowHeader), sums{}
	if err == nil {
		_, err = f.ReadAt(header, 0)
	}
	if err == nil {
		stored, err = decodeWindowHeader(header)
	}
	if err != nil {
		s.record.logDamage(s.suffix+suffixWindow, err)
	}
	from, size := stored.from, s.record.spool.window
	if err != nil || from < s.mu.kept || from > s.mu.bytes {
		_ = f.Close() // the file is removed
		if err := s.record.remove(s.suffix + suffixWindow); err != nil {
			s.record.warn("could not remove an output file", err)
		}
		return
	}
	if stored.end < s.mu.bytes || stored.size == 0 { // an earlier version has written to it
		stored = sumsFrom(s.mu.bytes, size/windowBlocks)
	}
	s.record.spool.addUsage(s.record, size)
	s.writing.window, s.writing.windowFrom, s.writing.windowSpace = f, from, size
	s.writing.full = true // a window begins where the keeping has ended
	l := &s.mu.live
	// The earlier process may have overwritten some more bytes than it has counted.
	l.open, l.base, l.sums = true, max(from, s.mu.bytes-size/4*3), &stored
	l.awaited, l.until = l.base, time.Now().Add(returnTimeout)
}

// decodeWindowHeader returns the sums of a window. Of those of an earlier version, only from is set.
func decodeWindowHeader(header []byte) (sums, error) {
	if len(header) >= sumsHeader && bytes.Equal(header[8:sumsHeader], make([]byte, sumsHeader-8)) {
		return sums{from: int64(binary.LittleEndian.Uint64(header))}, nil
	}
	return decodeSums(header)
}
