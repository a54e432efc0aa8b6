package spool

import (
	"context"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"time"

	"ecs/internal/atomicfile"
	"ecs/internal/wait"
)

// ErrGap means that a Drain cannot have the next bytes, because they were neither kept nor are still
// in the window.
var ErrGap = errors.New("the output has a gap, because the spool was full or the program could not wait any longer")

// Drain reads a stream so that it can be stored elsewhere. It may get more than the spool keeps: the
// rest passes through the window, and the writer waits for it as for an attached reader. One goroutine
// at a time may use a Drain, and must close it.
type Drain struct {
	from  *stream
	limit int64
}

// Drain returns the Drain of Stdout or Stderr, which gets at most the first limit bytes. Call it once
// for each stream, before anything is written and before AwaitReader, also after Reopen.
func (e *Entry) Drain(name string, limit int64) *Drain {
	s := e.record.readable(name)
	if limit > s.max { // otherwise the program never has to wait for it
		s.mu.Lock()
		s.mu.live.drain = new(reader)
		if s.mu.bytes < limit { // an earlier process's window is the Drain's, so no reader is expected back
			s.mu.live.until = time.Time{}
		}
		s.mu.Unlock()
	}
	return &Drain{from: s, limit: limit}
}

// Await waits until the program has written up to the offset end, or until the stream or the limit
// ends before that. It returns the offset that is reached, which is at most end.
func (d *Drain) Await(ctx context.Context, end int64) (int64, error) {
	s := d.from
	for end = min(end, d.limit); ; {
		s.mu.Lock()
		bytes, over := s.mu.bytes, s.mu.ended || s.mu.lost
		changed := s.changedLocked()
		s.mu.Unlock()
		if bytes >= end || over {
			return min(bytes, end), nil
		}
		if err := wait.Signal(ctx, changed); err != nil {
			return 0, err
		}
	}
}

// Copy writes the bytes between two offsets, for which Await has waited. It can be repeated until
// Advance is called. It returns ErrGap, the errors of Spool.Read, and those of to.
func (d *Drain) Copy(to io.Writer, offset, end int64) error {
	r := reader{from: d.from, offset: offset, all: true}
	defer r.close()
	for r.offset < end {
		v := d.from.view(r.offset, false, true)
		if v.lost {
			return ErrLost
		}
		if r.offset >= v.kept && (r.offset < v.base || r.offset >= v.end) {
			return ErrGap
		}
		data, err := r.next(v)
		if errors.Is(err, errOverwritten) {
			return ErrGap
		}
		if err != nil {
			return err
		}
		n, err := to.Write(data[:min(int64(len(data)), end-r.offset)])
		if err != nil {
			return err
		}
		r.offset += int64(n)
	}
	return nil
}

// Advance lets the writer overwrite the bytes before an offset. A later process cannot read those
// again, so it gets the caller's mark from Mark.
func (d *Drain) Advance(offset int64, mark []byte) {
	s := d.from
	if _, kept := s.sizes(); offset > kept {
		d.writeMark(mark)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.mu.live.drain; r != nil {
		r.taken, r.behind = offset, time.Time{}
		s.mu.live.wake()
	}
}

func (d *Drain) writeMark(mark []byte) {
	r := d.from.record
	if r.spool.abandoned.Load() {
		return
	}
	suffix := d.from.suffix + suffixMark
	err := atomicfile.Write(r.file(suffix), seal(mark[:len(mark):len(mark)], 0), 0o600)
	if err == nil && !r.spool.holds(r) { // it was evicted meanwhile
		err = r.remove(suffix)
	}
	if err != nil {
		r.warn("the upload of the output will not survive a restart of the agent", err)
	}
}

// Mark returns the last mark of an earlier process. Without one the stream is read from its beginning.
func (d *Drain) Mark() []byte {
	r, suffix := d.from.record, d.from.suffix+suffixMark
	if !r.mayHave(suffix) {
		return nil
	}
	data, err := os.ReadFile(r.path(suffix))
	n := len(data) - crc32.Size
	if err == nil && (n < 0 || !sealed(data, n)) {
		err = errChecksum
	}
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			r.logDamage(suffix, err)
		}
		return nil
	}
	return data[:n]
}

// Close makes the writer no longer wait for the Drain.
func (d *Drain) Close() {
	s := d.from
	s.mu.Lock()
	s.mu.live.drain = nil
	s.mu.live.wake()
	ended := s.mu.ended
	s.mu.Unlock()
	if ended {
		s.dropUnwanted(time.Now())
	}
}
