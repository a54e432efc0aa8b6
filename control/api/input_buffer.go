package api

import (
	"context"
	"errors"
	"sync"
	"syscall"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	maxSignals = 16 // signals that wait for the program
	// maxPieces is how many pieces of input an agent buffers for the program.
	maxPieces = 8
)

// inputBuffer buffers what a client has sent and the program has not received: standard
// input, the terminal's size and signals.
type inputBuffer struct {
	changed chan struct{} // has one slot; signals that state has changed
	ready   chan struct{} // has one slot; signals that there is more to send

	mu          sync.Mutex
	offset      int64 // offset of data; the program has read everything before it
	data        []byte
	eof         bool // there is no more input after data
	eofRead     bool
	closed      bool // the program reads no input
	refused     bool // its input was closed before the client's first byte
	size        *api.TerminalSize
	sizeChanged bool
	signals     []syscall.Signal
}

func newInputBuffer(offset int64, open bool) *inputBuffer {
	return &inputBuffer{changed: make(chan struct{}, 1), ready: make(chan struct{}, 1), offset: offset, closed: !open}
}

// update calls f under the lock and then signals wake.
func (t *inputBuffer) update(f func(), wake *chan struct{}) {
	t.mu.Lock()
	f()
	t.mu.Unlock()
	select {
	case *wake <- struct{}{}:
	default:
	}
}

// add appends input. It returns false if too much input waits for the program.
func (t *inputBuffer) add(data []byte) (ok bool) {
	wake := t.ready
	t.update(func() {
		ok = len(data) <= api.AttachPiece && len(t.data)+len(data) <= api.AttachWindow
		switch {
		case !ok || t.eof:
		case t.closed:
			t.offset += int64(len(data)) // discarded
			wake = t.changed
		default:
			t.data = append(t.data, data...)
		}
	}, &wake)
	return ok
}

func (t *inputBuffer) close() { t.update(func() { t.eof = true }, &t.ready) }

func (t *inputBuffer) resize(s api.TerminalSize) {
	t.update(func() { t.size, t.sizeChanged = &s, true }, &t.ready)
}

func (t *inputBuffer) signal(s syscall.Signal) (ok bool) {
	t.update(func() {
		if ok = len(t.signals) < maxSignals; ok {
			t.signals = append(t.signals, s)
		}
	}, &t.ready)
	return ok
}

// acknowledge records how much the program has read.
func (t *inputBuffer) acknowledge(offset int64, ended bool) {
	t.update(func() {
		n := min(max(0, offset-t.offset), int64(len(t.data)))
		t.data = t.data[n:]
		t.offset += n
		t.eofRead = t.eofRead || ended
	}, &t.changed)
}

// discard records that the program reads no more input, and discards the rest.
func (t *inputBuffer) discard() {
	t.update(func() {
		t.offset += int64(len(t.data))
		t.data, t.closed = nil, true
	}, &t.changed)
}

// refuse records that the agent has refused input, and discards the rest.
func (t *inputBuffer) refuse() {
	t.update(func() { t.refused = t.refused || t.offset == 0 }, &t.changed)
	t.discard()
}

// reset prepares for the next attempt of the task: its standard input is open, and it has
// not got the end of the input yet.
func (t *inputBuffer) reset(open bool) {
	t.update(func() { t.closed, t.refused, t.eofRead = !open, false, false }, &t.changed)
}

// state returns what the client is told about its input.
func (t *inputBuffer) state() api.AttachStdin {
	t.mu.Lock()
	defer t.mu.Unlock()
	return api.AttachStdin{Taken: t.offset, Ended: t.eofRead, Closed: t.closed, Refused: t.refused && t.closed}
}

// hasPending reports whether there is anything to send over a new connection.
func (t *inputBuffer) hasPending() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sizeChanged || len(t.signals) > 0 || !t.closed && (len(t.data) > 0 || t.eof && !t.eofRead)
}

// pump sends the input to the current attempt until ctx ends or the task has finished. It
// connects to the agent only if there is something to send.
func (t *inputBuffer) pump(ctx context.Context, h *Handler, id task.ID, writer string) {
	attempt, failures := 0, 0
	for {
		now, changed := h.cfg.Reader.Snapshot().WatchTask(id)
		if now == nil || now.State == task.Finished {
			t.discard()
			return
		}
		if now.State == task.Running {
			if n := attemptOf(now); n != attempt {
				if attempt != 0 {
					t.reset(now.Spec.OpenStdin)
				}
				attempt, failures = n, 0
			}
			if t.hasPending() {
				progress, err := t.send(ctx, h, now, writer)
				if ctx.Err() != nil {
					return
				}
				if errors.Is(err, ErrNoInput) {
					t.refuse()
				} else {
					h.cfg.Log.DebugContext(ctx, "cannot send input to the program", "task", id, "err", err)
				}
				if progress {
					failures = 0
				}
				pause := time.NewTimer(min(firstPause<<failures, maxPause))
				failures = min(failures+1, maxReadFailures+1)
				if waitForChange(ctx, pause, changed) != nil {
					return
				}
				continue
			}
		}
		select {
		case <-changed:
		case <-t.ready:
		case <-ctx.Done():
			return
		}
	}
}

// send sends input over one connection until that fails or another attempt runs. progress: the
// program read some.
func (t *inputBuffer) send(ctx context.Context, h *Handler, now *task.Task, writer string) (progress bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in, err := h.cfg.Inputs.Input(ctx, now, writer)
	if err != nil {
		return false, err
	}
	acks, ended := make(chan struct{}, maxPieces+1), make(chan error, 1)
	var receiving sync.WaitGroup
	defer receiving.Wait()
	defer in.Close()
	receiving.Go(func() {
		for {
			offset, end, err := in.Taken()
			if err != nil {
				ended <- err
				return
			}
			t.acknowledge(offset, end)
			select {
			case acks <- struct{}{}:
			case <-ctx.Done():
				ended <- ctx.Err()
				return
			}
		}
	})
	sending := sender{inputBuffer: t, in: in, resized: true}
	for {
		// The agent keeps the connection of an attempt that has ended, as long as nothing is sent.
		latest, changed := h.cfg.Reader.Snapshot().WatchTask(now.ID)
		if latest != nil && attemptOf(latest) != attemptOf(now) {
			return progress, errNewAttempt
		}
		if err := sending.sendAll(); err != nil {
			select { // the receiving goroutine may know the reason
			case err = <-ended:
			case <-ctx.Done():
			}
			return progress, err
		}
		select {
		case <-acks:
			sending.unacknowledged--
			progress = true
		case <-t.ready:
		case <-changed:
		case err := <-ended:
			return progress, err
		case <-ctx.Done():
			return progress, ctx.Err()
		}
	}
}

// sender sends over one connection what has not been sent over it yet.
type sender struct {
	*inputBuffer
	in             Input
	resized        bool  // the size must be sent on this connection even if it has not changed
	sent           int64 // offset up to which input was sent
	ended          bool  // the end of the input was sent
	unacknowledged int   // pieces without acknowledgement
}

// sendAll sends everything that may be sent now.
func (s *sender) sendAll() error {
	for {
		do := s.next()
		if do == nil {
			return nil
		}
		if err := do(); err != nil {
			return err
		}
	}
}

// next returns a function that sends the next item, or nil if there is none.
func (s *sender) next() func() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.size != nil && (s.sizeChanged || s.resized) {
		size := *s.size
		s.sizeChanged, s.resized = false, false
		return func() error { return s.in.Resize(size.Rows, size.Cols) }
	}
	if len(s.signals) > 0 {
		signal := s.signals[0]
		s.signals = s.signals[1:]
		return func() error { return s.in.Signal(signal) }
	}
	s.sent = max(s.sent, s.offset)
	unsent := s.data[s.sent-s.offset:]
	if s.closed || s.unacknowledged == maxPieces || len(unsent) == 0 && (!s.eof || s.eofRead || s.ended) {
		return nil
	}
	piece := unsent[:min(len(unsent), api.AttachPiece)]
	offset, end := s.sent, s.eof && len(piece) == len(unsent)
	s.sent += int64(len(piece))
	s.ended = s.ended || end
	s.unacknowledged++
	return func() error { return s.in.Give(offset, piece, end) }
}
