package spool

import (
	"fmt"
	"os"

	"ecs/internal/task"
)

// Tar receives the files that an attempt left, as one tar. A partial tar is useless,
// unlike a partial stream: it can be read once Keep has returned, and survives the
// process only once its entry has finished. It is used by one goroutine.
type Tar struct {
	stream            *stream
	reserved, written int64
	sums              sums
}

// Tar begins the entry's tar and drops an existing one. It returns ErrLost if the entry
// was released.
func (e *Entry) Tar() (*Tar, error) {
	s := e.record.tar
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.writing.full || s.writing.ended || s.record.spool.abandoned.Load() {
		return nil, ErrLost
	}
	f, err := os.OpenFile(s.record.file(s.suffix), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	s.writing.file = f
	return &Tar{stream: s, sums: sumsFrom(0, ChunkBytes)}, nil
}

// TarRoom returns how many bytes a tar may have at the moment. One beyond task.MaxOutputsBytes waits for an
// object store. Such tars use only the first half of the spool, so that they leave room for ordinary output.
func (s *Spool) TarRoom() int64 { return max(task.MaxOutputsBytes, s.Free()-s.limit/2) }

// SpareOthers says whether even a small tar of the entry uses only the first half of the spool, where it evicts
// nothing. Only the goroutine that writes the tar may call it.
func (e *Entry) SpareOthers(sparing bool) { e.record.sparing = sparing }

// HalfFull reports whether more than half of the spool is in use.
func (s *Spool) HalfFull() bool { return s.Free() < s.limit/2 }

// reserveSpare is reserve within the first half of the spool, which evicts nothing.
func (s *Spool) reserveSpare(r *record, n int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	ok := s.mu.records[r.tok] == r && s.mu.files.bytes+n <= s.limit-s.limit/2
	if ok {
		s.mu.files.charge(r, n)
	}
	return ok
}

// Reserve reserves space for n more bytes within the spool's limit, and see TarRoom. Keep releases what
// was reserved but not written.
func (t *Tar) Reserve(n int64) bool {
	r := t.stream.record
	reserve := r.spool.reserve
	if t.reserved+n > task.MaxOutputsBytes || r.sparing {
		reserve = r.spool.reserveSpare
	}
	if !reserve(r, n) {
		return false
	}
	t.reserved += n
	return true
}

// Write writes data for which space was reserved. After an error the tar can only be
// dropped.
func (t *Tar) Write(p []byte) (int, error) {
	if t.written+int64(len(p)) > t.reserved {
		return 0, fmt.Errorf("write %d bytes, but only %d are reserved", len(p), t.reserved-t.written)
	}
	s := t.stream
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.writing.full || s.writing.file == nil || s.record.spool.abandoned.Load() {
		return 0, ErrLost
	}
	n, err := s.writing.file.Write(p)
	t.written += int64(n)
	t.sums.Write(p[:n])
	return n, err
}

// Keep publishes the tar to readers.
func (t *Tar) Keep() error {
	s := t.stream
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.writing.full || s.writing.file == nil || s.record.spool.abandoned.Load() {
		return ErrLost
	}
	if err := s.writing.file.Close(); err != nil {
		return err
	}
	s.writing.ended, s.writing.reserved = true, true
	s.record.spool.unreserve(s.record, t.reserved-t.written)
	t.reserved = t.written
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.kept, s.mu.bytes, s.mu.sums = t.written, t.written, t.sums
	s.mu.ended, s.mu.file = true, true
	return nil
}

// Drop removes a tar that was not kept.
func (t *Tar) Drop() {
	s := t.stream
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.writing.ended || s.writing.file == nil {
		return // kept, or dropped with its entry
	}
	_ = s.writing.file.Close() // the file is removed
	s.writing.file = nil
	if s.record.spool.abandoned.Load() {
		return
	}
	if err := s.record.remove(s.suffix); err != nil {
		s.record.warn("could not remove an output file", err)
	}
	s.record.spool.unreserve(s.record, t.reserved)
}
