package stream

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"syscall"
	"time"

	"ecs/control/relay"
	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/proto/api"
)

// Inputs connects to the standard input of running programs.
type Inputs interface {
	// Input connects to the running attempt of a task. writer identifies the sender
	// across several connections. The connection ends with ctx or when it is closed.
	Input(ctx context.Context, t *task.Task, writer string) (relay.Input, error)
}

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
func (b *inputBuffer) update(f func(), wake *chan struct{}) {
	b.mu.Lock()
	f()
	b.mu.Unlock()
	wait.Notify(*wake)
}

// add appends input. It returns false if too much input waits for the program.
func (b *inputBuffer) add(data []byte) (ok bool) {
	wake := b.ready
	b.update(func() {
		ok = len(data) <= api.AttachPiece && len(b.data)+len(data) <= api.AttachWindow
		switch {
		case !ok || b.eof:
		case b.closed:
			b.offset += int64(len(data)) // discarded
			wake = b.changed
		default:
			b.data = append(b.data, data...)
		}
	}, &wake)
	return ok
}

func (b *inputBuffer) close() { b.update(func() { b.eof = true }, &b.ready) }

func (b *inputBuffer) resize(s api.TerminalSize) {
	b.update(func() { b.size, b.sizeChanged = &s, true }, &b.ready)
}

func (b *inputBuffer) signal(s syscall.Signal) (ok bool) {
	b.update(func() {
		if ok = len(b.signals) < maxSignals; ok {
			b.signals = append(b.signals, s)
		}
	}, &b.ready)
	return ok
}

// acknowledge records how much the program has read.
func (b *inputBuffer) acknowledge(offset int64, ended bool) {
	b.update(func() {
		n := min(max(0, offset-b.offset), int64(len(b.data)))
		b.data = b.data[n:]
		b.offset += n
		b.eofRead = b.eofRead || ended
	}, &b.changed)
}

// discard records that the program reads no more input, and discards the rest.
func (b *inputBuffer) discard() {
	b.update(func() {
		b.offset += int64(len(b.data))
		b.data, b.closed = nil, true
	}, &b.changed)
}

// refuse records that the agent has refused input, and discards the rest.
func (b *inputBuffer) refuse() {
	b.update(func() { b.refused = b.refused || b.offset == 0 }, &b.changed)
	b.discard()
}

// reset prepares for the next attempt of the task: its standard input is open, and it has
// not got the end of the input yet.
func (b *inputBuffer) reset(open bool) {
	b.update(func() { b.closed, b.refused, b.eofRead = !open, false, false }, &b.changed)
}

// state returns what the client is told about its input.
func (b *inputBuffer) state() api.AttachStdin {
	b.mu.Lock()
	defer b.mu.Unlock()
	return api.AttachStdin{Taken: b.offset, Ended: b.eofRead, Closed: b.closed, Refused: b.refused && b.closed}
}

// hasPending reports whether there is anything to send over a new connection.
func (b *inputBuffer) hasPending() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.sizeChanged || len(b.signals) > 0 || !b.closed && (len(b.data) > 0 || b.eof && !b.eofRead)
}

// inputPump passes what an inputBuffer holds on to the agent that runs the task.
type inputPump struct {
	tasks  Tasks
	inputs Inputs
	log    *slog.Logger
	buffer *inputBuffer
	id     task.ID
	writer string
}

// run sends the input to the current attempt until ctx ends or the task has finished. It
// connects to the agent only if there is something to send.
func (p *inputPump) run(ctx context.Context) {
	attempt, backoff := 0, newBackoff()
	for {
		now, changed := p.tasks.Snapshot().WatchTask(p.id)
		if now == nil || now.State == task.Finished {
			p.buffer.discard()
			return
		}
		if now.State == task.Running {
			if n := attemptOf(now); n != attempt {
				if attempt != 0 {
					p.buffer.reset(now.Spec.OpenStdin)
				}
				attempt = n
				backoff.Reset()
			}
			if p.buffer.hasPending() {
				progress, err := p.send(ctx, now)
				if ctx.Err() != nil {
					return
				}
				if errors.Is(err, relay.ErrNoInput) {
					p.buffer.refuse()
				} else {
					p.log.DebugContext(ctx, "cannot send input to the program", "task", p.id, "err", err)
				}
				if progress {
					backoff.Reset()
				}
				if waitForChange(ctx, time.After(backoff.Next()), changed) != nil {
					return
				}
				continue
			}
		}
		select {
		case <-changed:
		case <-p.buffer.ready:
		case <-ctx.Done():
			return
		}
	}
}

// send sends input over one connection until the connection fails or another attempt runs. progress reports whether the
// program has read any of the input.
func (p *inputPump) send(ctx context.Context, now *task.Task) (progress bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in, err := p.inputs.Input(ctx, now, p.writer)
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
			p.buffer.acknowledge(offset, end)
			select {
			case acks <- struct{}{}:
			case <-ctx.Done():
				ended <- ctx.Err()
				return
			}
		}
	})
	sending := sender{inputBuffer: p.buffer, in: in, resized: true}
	for {
		// Watch for a new attempt here, because the agent does not close an idle connection when its attempt ends.
		latest, changed := p.tasks.Snapshot().WatchTask(now.ID)
		if latest != nil && attemptOf(latest) != attemptOf(now) {
			return progress, errors.New("the attempt was lost and the task was retried")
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
		case <-p.buffer.ready:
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
	in             relay.Input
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
