package spool

import (
	"context"
	"errors"
	"time"

	"ecs/internal/wait"
)

// Chunk is a part of a stream.
type Chunk struct {
	Offset int64
	Data   []byte // valid until send returns
	// End means that the stream has ended and everything that is kept from the requested
	// offset on has been sent.
	End bool
	// Truncated and Bytes are set on the last chunk of a Read: whether the program wrote
	// more than is kept, and how much it wrote, as far as known.
	Truncated bool
	Bytes     int64
}

// reader is one Read in progress.
type reader struct {
	from   *stream
	offset int64
	left   int64
	all    bool // there is no limit
	follow bool

	// Of an attached reader, see live. Under mu of the stream.
	attached bool
	taken    int64     // offset after what it has taken
	behind   time.Time // when the writer began to wait for it; zero: it does not

	file, window blockFile
	windowSums   *sums // identifies the window that it has opened
}

func (r *reader) run(ctx context.Context, send func(Chunk) error) error {
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		v := r.from.view(r.offset, r.follow, r.attached)
		if v.lost {
			return ErrLost
		}
		// While a write is being published, base can be beyond end.
		if r.offset >= v.kept && v.base <= v.end {
			r.offset = max(r.offset, v.base) // the bytes between are gone
		}
		c := Chunk{Offset: r.offset}
		var err error
		c.Data, err = r.next(v)
		if errors.Is(err, errOverwritten) {
			continue
		}
		if err != nil {
			return err
		}
		r.offset += int64(len(c.Data))
		r.left -= int64(len(c.Data))

		caughtUp := r.offset >= v.end
		last := (!r.all && r.left <= 0) || (caughtUp && (v.ended || !r.follow))
		if last {
			c.End, c.Bytes, c.Truncated = v.ended && caughtUp, v.bytes, v.bytes > v.kept
		}
		if last || len(c.Data) > 0 {
			if err := send(c); err != nil || last {
				return err
			}
			if r.attached {
				r.from.advance(r)
			}
			continue
		}
		_ = wait.Signal(ctx, v.changed)
	}
}

// next returns the data at the current offset, at most one chunk.
func (r *reader) next(v view) ([]byte, error) {
	n := min(v.kept-r.offset, ChunkBytes)
	if !r.all {
		n = min(n, r.left)
	}
	switch {
	case r.offset >= v.kept && r.offset < v.end:
		return r.fromWindow(v)
	case n <= 0:
		return nil, nil
	}
	if r.offset < int64(len(v.head)) {
		return v.head[r.offset:min(r.offset+n, int64(len(v.head)))], nil
	}
	return r.fromFile(n)
}

// fromFile returns at most n of the next kept bytes.
func (r *reader) fromFile(n int64) ([]byte, error) {
	if data := r.file.held(r.offset, n); data != nil {
		return data, nil
	}
	s := r.from
	s.mu.Lock()
	if s.refusesLocked() {
		s.mu.Unlock()
		return nil, ErrDamaged
	}
	b := s.mu.sums.blockAt(r.offset)
	s.mu.Unlock()
	switch err := r.file.load(s.record.path(s.suffix), b, b.from); {
	case err == nil:
		return r.file.held(r.offset, n), nil
	case !s.record.spool.holds(s.record):
		return nil, ErrLost // it was released or evicted meanwhile
	case errors.Is(err, errOpen):
		return nil, err
	default:
		s.markDamaged(err)
		return nil, ErrDamaged
	}
}

// errOverwritten means that the reader gets a gap, usually because the writer did not wait for it.
var errOverwritten = errors.New("the bytes are no longer in the window")

// fromWindow returns the next bytes that are not kept.
func (r *reader) fromWindow(v view) ([]byte, error) {
	n := min(v.end-r.offset, ChunkBytes)
	if data := r.window.held(r.offset, n); data != nil {
		return data, nil
	}
	s := r.from
	b, of := s.window.blockAt(r.offset)
	if of == nil {
		return nil, errOverwritten
	}
	if of != r.windowSums {
		r.window.close()
		r.windowSums = of
	}
	err := r.window.load(s.record.path(s.suffix+suffixWindow), b, windowHeader+b.from%s.record.spool.window)
	switch _, now := s.window.blockAt(r.offset); {
	case now != of:
		r.window.data = r.window.data[:0] // a block without a checksum may have been overwritten
		return nil, errOverwritten
	case err == nil:
		return r.window.held(r.offset, n), nil
	case !s.record.spool.holds(s.record):
		return nil, ErrLost
	case errors.Is(err, errOpen):
		return nil, err
	}
	s.window.dropDamaged(err)
	if !v.ended {
		return nil, errOverwritten // an error would cost the reader all later output, too
	}
	return nil, ErrDamaged
}

func (r *reader) close() {
	r.file.close()
	r.window.close()
}

// view is a reader's snapshot of a stream.
type view struct {
	head        []byte
	kept, bytes int64
	// end is the end of what the reader can have. Beyond kept, it is in the window, from base on.
	end, base   int64
	ended, lost bool
	changed     <-chan struct{} // nil when there is no need to wait
}

// view returns the stream's current state. With follow, and if there is nothing to read
// at offset, it includes a channel that is closed at the next change.
func (s *stream) view(offset int64, follow, attached bool) view {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := view{
		head:  s.mu.head[:len(s.mu.head):len(s.mu.head)],
		kept:  s.mu.kept,
		bytes: s.mu.bytes,
		ended: s.mu.ended,
		lost:  s.mu.lost,
		end:   s.mu.kept,
		base:  s.mu.kept,
	}
	if attached && s.mu.live.open {
		v.end, v.base = s.mu.bytes, s.mu.live.base
	}
	if follow && offset >= v.end && !v.ended && !v.lost {
		v.changed = s.changedLocked()
	}
	return v
}

// changedLocked returns a channel that is closed at the stream's next change.
func (s *stream) changedLocked() <-chan struct{} {
	if s.mu.changed == nil {
		s.mu.changed = make(chan struct{})
	}
	return s.mu.changed
}
