package spool

import (
	"context"
	"errors"
	"time"

	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// readerTimeout is how long the writer waits for an attached reader that takes nothing.
	readerTimeout = time.Minute
	// returnTimeout is how long it waits for one that was announced or has disconnected.
	returnTimeout = 30 * time.Second
)

// live is the state of a stream's attached readers, who get every byte. What the stream does not
// keep is passed on to them in a window: a file with the newest bytes, in a ring. It exists
// while there is such a reader or one is awaited.
type live struct {
	readers map[*reader]bool
	drain   *reader // the position of a Drain that gets more than is kept, or nil
	// awaited is the offset at which an expected reader will continue, and until is when the
	// wait for it ends.
	awaited int64
	until   time.Time
	open    bool          // the window exists
	base    int64         // the offset of its oldest byte; it has none of the kept bytes
	sums    *sums         // of the window; each window has its own
	flows   bool          // the writer no longer waits
	moved   chan struct{} // closed when the writer may continue; nil: it does not wait
}

// Attach sends a stream of an attempt like Read with follow, but also what is not kept: the
// writer waits for a reader that is behind. If the reader takes nothing for a minute, the
// writer continues. Then a later chunk may start after the end of the previous one.
func (s *Spool) Attach(ctx context.Context, tok task.AttemptID, stream string, offset int64, send func(Chunk) error) error {
	st, err := s.find(tok, stream, offset, 0)
	if err != nil {
		return err
	}
	rd := &reader{from: st, offset: offset, all: true, follow: true, attached: true, taken: offset}
	st.attach(rd)
	defer rd.close()
	err = rd.run(ctx, send)
	st.detach(rd, err == nil || errors.Is(err, ErrDamaged)) // the program must not wait for a reader that can't continue
	return err
}

// AwaitReader makes the writers wait for a reader that was announced.
func (e *Entry) AwaitReader() {
	for _, s := range e.record.streams {
		s.mu.Lock()
		s.mu.live.until = time.Now().Add(returnTimeout)
		s.mu.Unlock()
	}
}

// Flow makes the writers no longer wait for readers, and reports whether one did.
func (e *Entry) Flow() (waited bool) {
	for _, s := range e.record.streams {
		s.mu.Lock()
		s.mu.live.flows = true
		waited = s.mu.live.wake() || waited
		s.mu.Unlock()
	}
	return waited
}

func (l *live) wake() (waited bool) {
	if l.moved == nil {
		return false
	}
	close(l.moved)
	l.moved = nil
	return true
}

// wanted reports whether there is an attached reader or a Drain, or a reader is awaited.
func (l *live) wanted(now time.Time) bool {
	return len(l.readers) > 0 || l.drain != nil || now.Before(l.until)
}

func (s *stream) attach(r *reader) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := &s.mu.live
	if l.readers == nil {
		l.readers = map[*reader]bool{}
	}
	l.readers[r] = true
	l.until = time.Time{}
	l.wake()
}

// detach removes a reader. Unless it has read all it can, it may come back.
func (s *stream) detach(r *reader, complete bool) {
	s.mu.Lock()
	l := &s.mu.live
	delete(l.readers, r)
	if !complete && len(l.readers) == 0 { // otherwise it may have returned already
		l.awaited, l.until = r.taken, time.Now().Add(returnTimeout)
	}
	l.wake()
	ended := s.mu.ended
	s.mu.Unlock()
	if ended {
		s.dropUnwanted(time.Now())
	}
}

// advance records what a reader has taken.
func (s *stream) advance(r *reader) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.taken, r.behind = r.offset, time.Time{}
	if s.mu.live.moved != nil && s.unreadLocked(r.taken) <= s.record.spool.window/4 {
		s.mu.live.wake()
	}
}

// unreadLocked returns how many bytes of the window come after an offset.
func (s *stream) unreadLocked(offset int64) int64 {
	if !s.mu.live.open {
		return 0
	}
	return s.mu.bytes - max(offset, s.mu.live.base)
}

// awaitReaders waits while a reader is too far behind.
func (s *stream) awaitReaders() {
	for {
		moved, until := s.behind(time.Now())
		if moved == nil {
			return
		}
		_ = wait.Either(context.Background(), time.Until(until), moved, nil)
	}
}

// behind returns a channel to wait on if a reader is too far behind, and the deadline of that wait.
func (s *stream) behind(now time.Time) (moved <-chan struct{}, until time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := &s.mu.live
	if !l.open || l.flows || s.mu.ended || s.mu.lost {
		return nil, until
	}
	tooFar := func(offset int64) bool { return s.unreadLocked(offset) > s.record.spool.window/2 }
	consider := func(end time.Time) {
		if now.Before(end) && until.Before(end) {
			until = end
		}
	}
	await := func(r *reader) {
		if r == nil || !tooFar(r.taken) {
			return
		}
		if r.behind.IsZero() {
			r.behind = now
		}
		consider(r.behind.Add(readerTimeout))
	}
	for r := range l.readers {
		await(r)
	}
	await(l.drain)
	if tooFar(l.awaited) {
		consider(l.until)
	}
	if until.IsZero() {
		return nil, until
	}
	if l.moved == nil {
		l.moved = make(chan struct{})
	}
	return l.moved, until
}

// dropUnwanted removes the window of an ended stream if no reader needs it any more.
func (s *stream) dropUnwanted(now time.Time) {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.mu.Lock()
	wanted := s.mu.live.wanted(now)
	s.mu.Unlock()
	if !wanted {
		s.window.drop()
	}
}

func (s *stream) hasWindow() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.live.open
}
