package spool

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"os"
	"slices"
	"sync"

	"ecs/internal/task"
)

var errNoSpace = errors.New("the spool is full, and all output in it belongs to running tasks")

// stream is one output stream. The writer works, also on disk, while it holds only
// writing. Readers use only what is published under mu. So neither waits for the other's
// I/O.
type stream struct {
	record *record
	suffix string
	max    int64
	window window

	writing struct {
		sync.Mutex
		// secured: everything that is kept has to survive the process, see Write.
		secured bool
		// file contains everything that is kept, from the first byte on. It is nil before
		// the stream is secured, or if it could not be created; then the head is only in
		// memory.
		file     *os.File
		failed   bool // the file could not be written
		reserved bool // the file's size is reserved, as it is larger than a head
		sum      hash.Hash
		full     bool   // further output is dropped
		tail     []byte // the last of the dropped bytes, at most task.TailBytes
		ended    bool
		scratch  []byte // so that a write allocates nothing
	}

	mu struct {
		sync.Mutex
		head        []byte // the first task.HeadBytes; nil once only the file has it
		kept, bytes int64
		file        bool   // the file's size is reserved, and it contains everything that is kept
		sums        sums   // of the kept bytes
		sha256      []byte // of the kept bytes, once no more are kept; nil: writing.sum has it, or it is unknown
		damaged     bool   // some of the file can't be read; see markDamaged
		ended       bool
		lost        bool          // dropped before its end
		changed     chan struct{} // closed at the next change; nil: no reader waits
		live        live
	}
}

func newStream(r *record, suffix string, max int64) *stream {
	s := &stream{record: r, suffix: suffix, max: max}
	s.window.of = s
	s.writing.sum = sha256.New()
	s.mu.sums = sumsFrom(0, ChunkBytes)
	return s
}

// Write keeps as much of p as is allowed, and counts all of it. Once more than
// task.HeadBytes were written or the entry is secured, both survive the process when
// Write returns. Most programs write less and end soon, so they need no file.
func (s *stream) Write(p []byte) (int, error) {
	s.awaitReaders()
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.writing.ended || s.record.spool.abandoned.Load() {
		return len(p), nil
	}
	bytes, kept := s.sizes()
	if bytes+int64(len(p)) > task.HeadBytes {
		s.secureLocked()
	}
	head, n := s.keep(p[:min(int64(len(p)), max(0, s.max-kept))], kept)
	s.writing.sum.Write(p[:n])
	s.window.pass(p[n:], bytes+int64(n))
	s.writing.tail = lastBytes(s.writing.tail, p[n:], task.TailBytes)
	s.publish(head, p[:n], int64(len(p)))
	return len(p), nil
}

// Skip counts bytes that are lost, because an earlier process received them but could not
// store them. Further output is not kept.
func (s *stream) Skip(n int64) {
	s.writing.Lock()
	defer s.writing.Unlock()
	if n <= 0 || s.writing.ended || s.record.spool.abandoned.Load() {
		return
	}
	if !s.writing.full {
		s.stopKeeping(fmt.Errorf("%d bytes of an earlier run of the agent are lost", n))
	}
	s.writing.tail = nil // it would have a gap
	bytes, _ := s.sizes()
	s.window.skip(bytes + n)
	s.publish(nil, nil, n)
}

// lastBytes appends p to kept, and drops the first bytes if there are more than most.
func lastBytes(kept, p []byte, most int) []byte {
	if len(p) >= most {
		return append(kept[:0], p[len(p)-most:]...)
	}
	if over := len(kept) + len(p) - most; over > 0 {
		kept = append(kept[:0], kept[over:]...)
	}
	return append(kept, p...)
}

// publish shows readers more kept bytes, of which head belongs to the stream's head,
// out of the received bytes.
func (s *stream) publish(head, kept []byte, took int64) {
	s.mu.Lock()
	s.mu.head = append(s.mu.head, head...)
	s.mu.sums.Write(kept)
	s.mu.kept += int64(len(kept))
	s.mu.bytes += took
	s.mu.file = s.writing.reserved
	s.wakeLocked()
	s.mu.Unlock()
	s.storeProgress()
}

// secure writes everything that is kept to disk, now and from now on.
func (s *stream) secure() {
	s.writing.Lock()
	defer s.writing.Unlock()
	if !s.writing.ended && !s.record.spool.abandoned.Load() {
		s.secureLocked()
	}
}

// secureLocked is secure for callers that hold writing.
func (s *stream) secureLocked() {
	if s.writing.secured {
		return
	}
	s.writing.secured = true
	s.mu.Lock()
	head := s.mu.head
	s.mu.Unlock()
	if len(head) > 0 {
		s.writeHead(head)
	}
	s.storeProgress()
}

// keep stores p, which follows the kept bytes. It returns the part that belongs to the
// head, and how much of p is kept.
func (s *stream) keep(p []byte, kept int64) (head []byte, n int) {
	if s.writing.full || len(p) == 0 {
		return nil, 0
	}
	head = p[:min(int64(len(p)), max(0, task.HeadBytes-kept))]
	rest := p[len(head):]
	if len(rest) == 0 {
		s.writeHead(head)
		return head, len(head)
	}
	if err := s.prepareFile(head); err != nil {
		s.stopKeeping(err)
		return head, len(head)
	}
	written, err := s.append(rest)
	if err != nil {
		s.stopKeeping(err)
	}
	return head, len(head) + written
}

// writeHead writes a part of a secured stream's head to the file. If that fails, the head
// is still kept in memory.
func (s *stream) writeHead(head []byte) {
	if s.writing.failed || !s.writing.secured {
		return
	}
	err := s.createFile()
	if err == nil {
		_, err = s.writing.file.Write(head)
	}
	if err != nil {
		s.deleteFile()
		s.record.warn("output will not survive a restart of the agent", err)
	}
}

// prepareFile prepares the file for more than a head: the whole head is in it, including
// more, which is not published yet, and its size is reserved.
func (s *stream) prepareFile(more []byte) error {
	if s.writing.reserved {
		return nil
	}
	s.mu.Lock()
	whole := slices.Concat(s.mu.head, more)
	s.mu.Unlock()
	if !s.record.spool.reserve(s.record, int64(len(whole))) {
		s.writeHead(more)
		return errNoSpace
	}
	missing := whole
	if s.writing.file != nil {
		missing = more // the rest is in the file already
	}
	err := s.createFile()
	if err == nil {
		_, err = s.writing.file.Write(missing)
	}
	if err != nil {
		s.record.spool.unreserve(s.record, int64(len(whole)))
		s.deleteFile()
		return err
	}
	s.writing.reserved, s.writing.failed = true, false
	return nil
}

// createFile creates the file if it does not exist yet.
func (s *stream) createFile() error {
	if s.writing.file != nil {
		return nil
	}
	f, err := os.OpenFile(s.record.file(s.suffix), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	s.writing.file = f
	return nil
}

// deleteFile removes a file that can't even store the head.
func (s *stream) deleteFile() {
	s.writing.failed = true
	if f := s.writing.file; f != nil {
		s.writing.file = nil
		s.record.counts.set(s.record, s.suffix, progress{}) // or a later process would miss the file
		if err := errors.Join(f.Close(), os.Remove(f.Name())); err != nil {
			s.record.warn("could not remove an output file", err)
		}
	}
}

// append writes p to the file and returns how much was written.
func (s *stream) append(p []byte) (int, error) {
	r := s.record
	if !r.spool.reserve(r, int64(len(p))) {
		return 0, errNoSpace
	}
	n, err := s.writing.file.Write(p)
	if err != nil {
		r.spool.unreserve(r, int64(len(p)-n))
	}
	return n, err
}

// stopKeeping makes the stream drop further output, which is only counted.
func (s *stream) stopKeeping(err error) {
	s.writing.full = true
	s.record.warn("output is truncated", fmt.Errorf("keep %s: %w", s.suffix[1:], err))
}

// finish ends the stream.
func (s *stream) finish() task.Stream {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.writing.ended = true
	if f := s.writing.file; f != nil {
		if err := f.Close(); err != nil {
			s.record.warn("could not close an output file", err)
		}
	}
	s.window.close()

	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.ended = true
	s.wakeLocked()
	s.mu.live.wake()
	sum := s.sha256Locked()
	s.mu.sha256, s.writing.scratch = sum[:], nil
	return task.Stream{
		Head:      s.mu.head[:len(s.mu.head):len(s.mu.head)],
		Bytes:     s.mu.bytes,
		Kept:      s.mu.kept,
		SHA256:    sum,
		Truncated: s.mu.kept < s.mu.bytes,
		Tail:      s.writing.tail,
	}
}

// spill reserves the size of an ended stream that is no longer than a head, and writes
// all of it to its file.
func (s *stream) spill() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	_, kept := s.sizes()
	if s.writing.reserved || kept == 0 {
		return nil
	}
	if s.writing.file != nil { // which was closed at the end
		if !s.record.spool.reserve(s.record, kept) {
			return errNoSpace
		}
		s.writing.reserved = true
	} else {
		if err := s.prepareFile(nil); err != nil {
			return err
		}
		if err := s.writing.file.Close(); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.file = true
	return nil
}

// shrink frees the head of an ended stream if the file contains it, and returns how many
// bytes stay in memory.
func (s *stream) shrink() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.file {
		s.mu.head = nil
	}
	return int64(cap(s.mu.head))
}

// drop ends the stream in any state.
func (s *stream) drop() {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.writing.full, s.writing.secured = true, true // no file is created any more
	if f := s.writing.file; f != nil && !s.writing.ended {
		if err := f.Close(); err != nil {
			s.record.warn("could not close an output file", err)
		}
		s.writing.file = nil
	}
	s.window.close()
	s.window.failed = true
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.lost = !s.mu.ended
	s.wakeLocked()
	s.mu.live.wake()
}

func (s *stream) inFile() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.file
}

func (s *stream) sizes() (bytes, kept int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.bytes, s.mu.kept
}

func (s *stream) wakeLocked() {
	if s.mu.changed != nil {
		close(s.mu.changed)
		s.mu.changed = nil
	}
}
