package commands

import (
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"ecs/cmd/ecs-init/calls/serial"
	"ecs/internal/sandbox"
)

// maxWaitingInputs is how many calls may wait while another call writes to a command's input. A
// waiting call does not notice that its client has disconnected, so every retry of that client adds
// one. Beyond the limit the oldest call is refused, because its client is the most likely to be gone.
const maxWaitingInputs = 8

var errInputClosed = sandbox.Refuse(sandbox.InputClosed, "the command's standard input is closed: it was not started with open_stdin, or it has been closed, or the command has ended")

// input is the standard input of a command.
type input struct {
	file      *serial.File
	tty, open bool // open: calls may add to the input that the command began with

	calls atomic.Uint64 // numbers the calls in the order of their arrival

	mu      sync.Mutex
	waiting map[uint64]chan struct{} // the calls in awaitTurn by their number; closing a channel refuses its call

	// turn is the lock for the fields below. It is a channel so that a call can stop waiting for it.
	// It is held during a write, and from the command's start until begin has returned.
	turn   chan struct{}
	taken  int64 // how much of the input of calls was written
	last   byte  // the last byte that was written
	closed bool
}

func newInput(file *serial.File, spec *sandbox.Command) *input {
	in := &input{file: file, tty: spec.TTY != nil, open: spec.OpenStdin, last: '\n', waiting: map[uint64]chan struct{}{}, turn: make(chan struct{}, 1)}
	in.turn <- struct{}{}
	return in
}

// awaitTurn waits until the caller may write. call is the number that the caller got from in.calls.
// Unless awaitTurn fails, the caller must call endTurn.
func (in *input) awaitTurn(call uint64) error {
	refused := make(chan struct{})
	in.mu.Lock()
	if in.waiting[call] = refused; len(in.waiting) > maxWaitingInputs {
		// A call queues again for each piece of its input, so only its number shows how old it is.
		oldest := slices.Min(slices.Collect(maps.Keys(in.waiting)))
		close(in.waiting[oldest])
		delete(in.waiting, oldest)
	}
	in.mu.Unlock()
	select {
	case in.turn <- struct{}{}:
		in.mu.Lock()
		defer in.mu.Unlock()
		delete(in.waiting, call)
		return nil
	case <-refused:
		return sandbox.Refuse(sandbox.TooMany, "the command does not read its input, and %d later calls wait for it too: wait until it reads, or kill it", maxWaitingInputs)
	}
}

func (in *input) endTurn() { <-in.turn }

// begin writes the input that came with the command.
func (in *input) begin(data []byte) {
	defer in.endTurn()
	_, _ = in.writeLocked(data) // a command need not read its input
	if !in.open && (!in.tty || len(data) > 0) {
		in.closeLocked()
	}
}

func (in *input) writeLocked(data []byte) (n int, err error) {
	if len(data) == 0 {
		return 0, nil
	}
	if n, err = in.file.Write(data); n > 0 {
		in.last = data[n-1]
	}
	return n, err
}

// closeLocked closes a pipe. A terminal gets its end-of-file character, twice after an incomplete line.
func (in *input) closeLocked() {
	const endOfFile = 4
	switch {
	case in.closed:
	case !in.tty:
		in.file.Close()
	case in.last == '\n' || in.last == '\r':
		_, _ = in.file.Write([]byte{endOfFile})
	default:
		_, _ = in.file.Write([]byte{endOfFile, endOfFile})
	}
	in.closed = true
}

// put writes the part of data that was not written before, and closes the input if end is set. offset
// is the position of data, or negative to append. It returns how much input the command has taken.
func (in *input) put(call uint64, offset int64, data []byte, end bool) (int64, error) {
	if err := in.awaitTurn(call); err != nil {
		return 0, err
	}
	defer in.endTurn()
	if offset > in.taken {
		return 0, sandbox.Refuse(sandbox.Invalid, "the input begins at offset %d, but the command has got only %d bytes", offset, in.taken)
	}
	if offset >= 0 {
		data = data[min(in.taken-offset, int64(len(data))):]
	}
	if len(data) > 0 && (in.closed || !in.open) {
		return 0, errInputClosed
	}
	n, err := in.writeLocked(data)
	if in.taken += int64(n); err != nil {
		return 0, errInputClosed
	}
	if end {
		in.closeLocked()
	}
	return in.taken, nil
}

// receive serves sandbox.OpInput.
func (in *input) receive(conn *sandbox.Conn, offset int64, end bool) error {
	call := in.calls.Add(1)
	if err := conn.SendReply(sandbox.Reply{}); err != nil {
		return err
	}
	for buf := make([]byte, sandbox.MaxPiece); ; {
		n, broken := conn.Read(buf)
		if broken != nil && broken != io.EOF {
			return broken
		}
		taken, err := in.put(call, offset, buf[:n], end && broken == io.EOF)
		if err != nil {
			return err
		}
		if broken == io.EOF {
			return conn.SendReply(sandbox.Reply{Taken: taken})
		}
		if offset >= 0 {
			offset += int64(n)
		}
	}
}

// resize sets the size of the terminal, if there is one. The kernel informs the command.
func (in *input) resize(size sandbox.Size) {
	if in.tty {
		_ = in.file.Control(func(fd int) error { // fails only if the command has ended
			return unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: size.Rows, Col: size.Cols})
		})
	}
}

// Control serves sandbox.OpInput, OpSignal and OpResize.
func (t *Table) Control(conn *sandbox.Conn, q sandbox.Request) error {
	c, err := t.find(q.Name)
	if err != nil {
		return err
	}
	t.release(c) // these calls need no output
	t.mu.Lock()
	p := c.process
	t.mu.Unlock()
	switch {
	case q.Op == sandbox.OpInput:
		return c.input.receive(conn, q.Offset, q.Close)
	case p == nil:
		return sandbox.Refuse(sandbox.NoCommand, "the command %q has ended", q.Name)
	case q.Op == sandbox.OpResize:
		c.input.resize(q.Size)
	default:
		p.Signal(syscall.Signal(q.Signal))
	}
	return conn.SendReply(sandbox.Reply{})
}
