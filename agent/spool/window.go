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
	// windowHeader is the size of a window's header, see encodeWindowHeader.
	windowHeader = 4 << 10
	// windowBlocks is how many blocks a window has. Their checksums have to fit into its header.
	windowBlocks = 512
)

// window writes the file with a stream's newest bytes that are not kept, see live. Its fields are
// guarded by the stream's writing.
type window struct {
	of          *stream
	file        *os.File // nil: there is none, or writing to it has ended
	from, space int64    // its first offset, and the space that is reserved for it
	failed      bool     // it could not be made or written
}

func (w *window) suffix() string { return w.of.suffix + suffixWindow }

// pass puts bytes that are not kept into the window if a reader wants them. The caller holds
// writing, and publishes them afterwards.
func (w *window) pass(p []byte, at int64) {
	if len(p) == 0 || w.failed {
		return
	}
	w.of.mu.Lock()
	wanted := w.of.mu.live.wanted(time.Now())
	w.of.mu.Unlock()
	if !wanted {
		w.drop()
		return
	}
	err := w.open(at)
	if err == nil {
		err = w.grow(at + int64(len(p)))
	}
	if err == nil {
		err = w.write(p, at)
	}
	if err != nil {
		w.failed = true
		w.drop()
		w.of.record.warn("attached clients do not get all output", err)
	}
}

// write writes the bytes from an offset on into the ring. Readers lose the blocks that are
// overwritten before that, and get the new checksums only afterwards.
func (w *window) write(p []byte, at int64) error {
	l, size, end := &w.of.mu.live, w.of.record.spool.window, at+int64(len(p))
	w.of.mu.Lock()
	if over := end - size; over > l.base {
		l.base = (over + l.sums.size - 1) / l.sums.size * l.sums.size // a part of a block can't be checked
	}
	w.of.mu.Unlock()
	for next := max(at, end-size); next < end; {
		place := next % size
		n, err := w.file.WriteAt(p[next-at:][:min(end-next, size-place)], windowHeader+place)
		if err != nil {
			return err
		}
		next += int64(n)
	}
	w.of.mu.Lock()
	// The runtime sends bytes again that an earlier process has written here but not counted.
	l.sums.Write(p[min(l.sums.end, end)-at:])
	l.sums.forget(l.base)
	w.of.mu.Unlock()
	return w.writeHeader()
}

// blockAt returns the block of the window with the byte at an offset, and the sums that it is
// from. They are nil if the window no longer has that byte.
func (w *window) blockAt(offset int64) (block, *sums) {
	w.of.mu.Lock()
	defer w.of.mu.Unlock()
	l := &w.of.mu.live
	if !l.open || offset < l.base {
		return block{}, nil
	}
	return l.sums.blockAt(offset), l.sums
}

// open makes the window if there is none. Its first byte will be that at an offset.
func (w *window) open(from int64) error {
	if w.file != nil {
		return nil
	}
	f, err := os.OpenFile(w.of.record.file(w.suffix()), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	w.begin(from) // also after an error, so that drop cleans up
	if err != nil {
		return err
	}
	w.file, w.from = f, from
	return w.writeHeader()
}

// begin shows readers an empty window that continues at an offset.
func (w *window) begin(from int64) {
	w.of.mu.Lock()
	defer w.of.mu.Unlock()
	l := &w.of.mu.live
	l.open, l.base, l.sums = true, from, new(sumsFrom(from, w.of.record.spool.window/windowBlocks))
}

// grow reserves space for the window up to an offset, in steps, so that it takes no more from
// finished output than it needs.
func (w *window) grow(end int64) error {
	sp := w.of.record.spool
	for w.space < min(end-w.from, sp.window) {
		step := min(windowStep, sp.window-w.space)
		if !sp.reserve(w.of.record, step) {
			return errNoSpace
		}
		w.space += step
	}
	return nil
}

func (w *window) writeHeader() error {
	w.of.mu.Lock()
	w.of.writing.scratch = encodeWindowHeader(w.of.writing.scratch, w.of.mu.live.base, w.of.mu.live.sums)
	w.of.mu.Unlock()
	_, err := w.file.WriteAt(w.of.writing.scratch, 0)
	return err
}

// skip moves the beginning of the window past lost bytes.
func (w *window) skip(to int64) {
	if w.file == nil {
		return
	}
	w.begin(to)
	if err := w.writeHeader(); err != nil {
		w.drop()
	}
}

// close ends writing to the window. Readers may still need it.
func (w *window) close() {
	if f := w.file; f != nil {
		w.file = nil
		if err := f.Close(); err != nil {
			w.of.record.warn("could not close an output file", err)
		}
	}
}

// drop removes the window, if there is one. The caller holds writing.
func (w *window) drop() {
	w.close()
	w.of.mu.Lock()
	was := w.of.mu.live.open
	w.of.mu.live.open = false
	w.of.mu.live.wake()
	w.of.mu.Unlock()
	if !was || w.of.record.spool.abandoned.Load() {
		return
	}
	if err := w.of.record.remove(w.suffix()); err != nil {
		w.of.record.warn("could not remove an output file", err)
	}
	w.of.record.spool.unreserve(w.of.record, w.space)
	w.space = 0
}

// dropDamaged removes a window that can't be read. Readers get a gap in its place, and then
// the later output.
func (w *window) dropDamaged(cause error) {
	w.of.record.logDamage(w.suffix(), cause)
	w.of.writing.Lock()
	defer w.of.writing.Unlock()
	w.drop()
}

// resume continues the window of an earlier process. Its reader is awaited. The caller
// holds writing and mu.
func (w *window) resume() {
	f, err := os.OpenFile(w.of.record.path(w.suffix()), os.O_RDWR, 0o600)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	header, from, stored := make([]byte, windowHeader), int64(0), sums{}
	if err == nil {
		_, err = f.ReadAt(header, 0)
	}
	if err == nil {
		from, stored, err = decodeWindowHeader(header)
	}
	if err != nil {
		w.of.record.logDamage(w.suffix(), err)
	}
	size := w.of.record.spool.window
	if err != nil || from < w.of.mu.kept || from > w.of.mu.bytes {
		_ = f.Close() // the file is removed
		if err := w.of.record.remove(w.suffix()); err != nil {
			w.of.record.warn("could not remove an output file", err)
		}
		return
	}
	if stored.end < w.of.mu.bytes || stored.size == 0 { // an earlier version has written to it
		stored = sumsFrom(w.of.mu.bytes, size/windowBlocks)
	}
	w.of.record.spool.addUsage(w.of.record, size)
	w.file, w.from, w.space = f, from, size
	w.of.writing.full = true // a window begins where the keeping has ended
	l := &w.of.mu.live
	// The earlier process may have overwritten some more bytes than it has counted. The base has to
	// begin a block, or write would overwrite a part of that block without moving the base.
	intact := w.of.mu.bytes - size/4*3
	l.open, l.base, l.sums = true, max(from, intact-intact%stored.size), &stored
	l.awaited, l.until = l.base, time.Now().Add(returnTimeout)
}

// encodeWindowHeader overwrites buffer, which may be nil. A header begins with the offset of the
// window's first byte, which is all that earlier versions write and read. That offset follows again
// with the sums, under one checksum. The sums begin later if an earlier version began the window.
func encodeWindowHeader(buffer []byte, base int64, s *sums) []byte {
	b := binary.LittleEndian.AppendUint64(buffer[:0], uint64(base))
	b = binary.LittleEndian.AppendUint64(b, uint64(base))
	return seal(s.appendTo(b), 8)
}

// decodeWindowHeader returns the offset of a window's first byte, and its sums. They are zero if
// only an earlier version has written the header.
func decodeWindowHeader(header []byte) (base int64, s sums, err error) {
	const fixed = 8 + 8 + sumsHeader
	if len(header) < fixed {
		return 0, sums{}, errChecksum
	}
	base = int64(binary.LittleEndian.Uint64(header))
	if bytes.Equal(header[8:fixed], make([]byte, fixed-8)) {
		return base, sums{}, nil
	}
	s, err = decodeSumsAt(header[8:], 8)
	// An earlier version may have raised the first offset. If damage has, that causes only a gap.
	return max(base, int64(binary.LittleEndian.Uint64(header[8:]))), s, err
}
