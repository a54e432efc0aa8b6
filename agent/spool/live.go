package spool

import (
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"time"

	"ecs/internal/task"
)

const (
	// windowBytes is the size of a window. The writer waits for readers that are more than
	// half of it behind. The other half is for those that connect again, because what was
	// sent over a connection that breaks may not have arrived.
	windowBytes = 32 << 20
	// windowStep is how much space a window takes at once.
	windowStep = 1 << 20
	// windowHeader is the size of a window's header: the offset of the first byte that was
	// written to it.
	windowHeader = 4 << 10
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
	// awaited is the offset at which an expected reader will continue, and until is when the
	// wait for it ends.
	awaited int64
	until   time.Time
	open    bool          // the window exists
	base    int64         // the offset of its oldest byte; it has none of the kept bytes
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
	st.detach(rd, err == nil)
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

// wanted reports whether there is an attached reader, or one is awaited.
func (l *live) wanted(now time.Time) bool { return len(l.readers) > 0 || now.Before(l.until) }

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

// detach removes a reader. Unless it has read everything, it may come back.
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
		timeout := time.NewTimer(time.Until(until))
		select {
		case <-moved:
		case <-timeout.C:
		}
		timeout.Stop()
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
	for r := range l.readers {
		if !tooFar(r.taken) {
			continue
		}
		if r.behind.IsZero() {
			r.behind = now
		}
		consider(r.behind.Add(readerTimeout))
	}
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

// pass puts bytes that are not kept into the window if a reader wants them. The caller holds
// writing, and publishes them afterwards.
func (s *stream) pass(p []byte, at int64) {
	if len(p) == 0 || s.writing.noWindow {
		return
	}
	size := s.record.spool.window
	s.mu.Lock()
	wanted := s.mu.live.wanted(time.Now())
	if s.mu.live.open { // before anything is overwritten
		s.mu.live.base = max(s.mu.live.base, at+int64(len(p))-size)
	}
	s.mu.Unlock()
	if !wanted {
		s.dropWindow()
		return
	}
	err := s.openWindow(at)
	if err == nil {
		err = s.growWindow(at + int64(len(p)))
	}
	if over := int64(len(p)) - size; over > 0 {
		p, at = p[over:], at+over
	}
	for err == nil && len(p) > 0 {
		place := at % size
		part := p[:min(int64(len(p)), size-place)]
		_, err = s.writing.window.WriteAt(part, windowHeader+place)
		p, at = p[len(part):], at+int64(len(part))
	}
	if err != nil {
		s.writing.noWindow = true
		s.dropWindow()
		s.record.warn("attached clients do not get all output", err)
	}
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
	if err == nil {
		s.writing.window, s.writing.windowFrom = f, from
		err = s.writeWindowHeader(from)
	}
	s.mu.Lock() // also after an error, so that dropWindow cleans up
	s.mu.live.open, s.mu.live.base = true, from
	s.mu.Unlock()
	return err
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

func (s *stream) writeWindowHeader(from int64) error {
	_, err := s.writing.window.WriteAt(binary.LittleEndian.AppendUint64(nil, uint64(from)), 0)
	return err
}

// skipWindow moves the beginning of the window past lost bytes.
func (s *stream) skipWindow(to int64) {
	if s.writing.window == nil {
		return
	}
	if err := s.writeWindowHeader(to); err != nil {
		s.dropWindow()
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.live.base = to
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
func (s *stream) resumeWindow() error {
	f, err := os.OpenFile(s.record.path(s.suffix+suffixWindow), os.O_RDWR, 0o600)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var header [8]byte
	_, err = f.ReadAt(header[:], 0)
	from := int64(binary.LittleEndian.Uint64(header[:]))
	if err != nil || from < s.mu.kept || from > s.mu.bytes {
		return errors.Join(f.Close(), os.Remove(f.Name()))
	}
	size := s.record.spool.window
	s.record.spool.addUsage(s.record, size)
	s.writing.window, s.writing.windowFrom, s.writing.windowSpace = f, from, size
	l := &s.mu.live
	// The earlier process may have overwritten some more bytes than it has counted.
	l.open, l.base = true, max(from, s.mu.bytes-size/4*3)
	l.awaited, l.until = l.base, time.Now().Add(returnTimeout)
	return nil
}
