package container

import (
	"context"
	"errors"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// writeTimeout is how long init may take to accept a message. It reads whenever it
	// runs at all.
	writeTimeout = 10 * time.Second
	// ackAfter is how many bytes of a stream may be unacknowledged.
	ackAfter = initwire.AckEvery / 2
	// maxPending limits the messages that wait to be written.
	maxPending = 64
)

var errDisconnected = errors.New("the connection to the container is broken")

// Once a stream is acknowledged, the sink must have it on disk, see runtime.Sink.
const _ = uint(ackAfter - task.HeadBytes - 1)

// initConn is one connection to an init. One goroutine reads from it and another writes;
// all others queue what is to be written.
type initConn struct {
	conn  *net.UnixConn
	hello initwire.Hello
	// behind is how far init's clock is behind the machine's. It includes the time that the Hello was on
	// its way, so init's lease ends that much early, and never late.
	behind   time.Duration
	in       *initwire.Reader
	out      *initwire.Writer
	received initwire.Position // what the sink has; used by the reader only
	acked    initwire.Position // used by the reader only

	mu struct {
		sync.Mutex
		ack         initwire.Position
		ackPending  bool          // ack has to be written
		lease       time.Duration // lease end to be written; 0: none
		pending     []outgoing
		closed      bool
		interrupted bool // the current write has to stop
	}
	wake chan struct{} // one slot
	done chan struct{} // closed when the writer has ended
}

// outgoing is a message, or a piece of standard input.
type outgoing struct {
	message initwire.Message // nil: input
	offset  int64
	input   []byte
}

func newInitConn(conn *net.UnixConn) *initConn {
	return &initConn{conn: conn, in: initwire.NewReader(conn), out: initwire.NewWriter(conn),
		wake: make(chan struct{}, 1), done: make(chan struct{})}
}

// begin answers init's Hello, as resume does, and starts the writer.
func (l *initConn) begin(ctx context.Context, from initwire.Position, then ...initwire.Message) error {
	if err := l.resume(ctx, from, then...); err != nil {
		close(l.done) // there is no writer
		return err
	}
	go l.write()
	return nil
}

// resume answers init's Hello, which init waits for before it sends anything else.
// Further messages go with the answer, because each wakeup of init takes time. On an
// error the connection is closed, and init never gets the rest.
func (l *initConn) resume(ctx context.Context, from initwire.Position, then ...initwire.Message) error {
	l.received, l.acked = from, from
	if err := l.conn.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	cut := make(chan struct{})
	unwatch := context.AfterFunc(ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.mu.interrupted = true
		_ = l.conn.SetWriteDeadline(time.Unix(1, 0)) // fails if the connection is closed, which is harmless
		close(cut)
	})
	err := l.out.Send(append([]initwire.Message{initwire.Resume(from)}, then...)...)
	if !unwatch() {
		<-cut // so that it does not interrupt the next write
	}
	if err != nil {
		l.conn.Close() // an incomplete start request must never be completed
		return err
	}
	l.mu.Lock()
	l.mu.interrupted = false
	l.mu.Unlock()
	return nil
}

// acknowledge sends an acknowledgement once ackAfter bytes of a stream are
// unacknowledged. Fewer are not worth waking init, and the sink may not yet have the
// first task.HeadBytes on disk.
func (l *initConn) acknowledge() {
	switch {
	case l.received.Stdout-l.acked.Stdout >= ackAfter:
		l.acked.Stdout = l.received.Stdout
	case l.received.Stderr-l.acked.Stderr >= ackAfter:
		l.acked.Stderr = l.received.Stderr
	default:
		return
	}
	l.mu.Lock()
	l.mu.ack, l.mu.ackPending = l.acked, true
	l.mu.Unlock()
	wait.Notify(l.wake)
}

// renew sends the end of the lease. Only the latest one is sent.
func (l *initConn) renew(end time.Duration) {
	l.mu.Lock()
	l.mu.lease = max(l.mu.lease, end)
	l.mu.Unlock()
	wait.Notify(l.wake)
}

// send queues a message.
func (l *initConn) send(m initwire.Message) error { return l.queue(outgoing{message: m}) }

// input queues bytes of the standard input, which must not change afterwards.
func (l *initConn) input(offset int64, p []byte) error {
	return l.queue(outgoing{offset: offset, input: p})
}

func (l *initConn) queue(o outgoing) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.closed {
		return errDisconnected
	}
	if len(l.mu.pending) >= maxPending {
		return errors.New("the container does not accept messages at the moment: try again")
	}
	l.mu.pending = append(l.mu.pending, o)
	wait.Notify(l.wake)
	return nil
}

// write sends what is queued until close. If it fails, it closes the connection, which
// the reader notices.
func (l *initConn) write() {
	defer close(l.done)
	for range l.wake {
		l.mu.Lock()
		ack, acks, lease, waiting, closed := l.mu.ack, l.mu.ackPending, l.mu.lease, l.mu.pending, l.mu.closed
		l.mu.ackPending, l.mu.lease, l.mu.pending = false, 0, nil
		err := errDisconnected
		if !l.mu.interrupted {
			err = l.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
		}
		l.mu.Unlock()
		for _, o := range waiting {
			if err == nil {
				err = l.writeMessage(o)
			}
		}
		if err == nil && lease > 0 {
			err = l.out.Send(initwire.Lease{Deadline: lease - l.behind})
		}
		if err == nil && acks {
			err = l.out.Ack(ack)
		}
		if err != nil || closed {
			l.conn.Close()
			return
		}
	}
}

func (l *initConn) writeMessage(o outgoing) error {
	if o.message != nil {
		return l.out.Send(o.message)
	}
	return l.out.Data(initwire.KindStdin, o.offset, o.input, nil)
}

// close sends what is queued, if init accepts it, and closes the connection.
func (l *initConn) close() {
	l.mu.Lock()
	l.mu.closed = true
	l.mu.Unlock()
	wait.Notify(l.wake)
	<-l.done
}

// awaitData blocks until there is something to read, without reading it. It returns nil
// if there is data or the connection has ended.
func (l *initConn) awaitData() error {
	raw, err := l.conn.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Read(func(fd uintptr) bool { return !isIdle(int(fd)) })
}

// isIdle reports whether the connection is open and has no data.
func isIdle(fd int) bool {
	var one [1]byte
	for {
		_, _, err := unix.Recvfrom(fd, one[:], unix.MSG_PEEK|unix.MSG_DONTWAIT)
		if err != syscall.EINTR {
			return err == syscall.EAGAIN
		}
	}
}

// isAlive reports whether an init that waits for a start request still exists. If it has ended,
// the kernel has closed its connection.
func (l *initConn) isAlive() bool {
	raw, err := l.conn.SyscallConn()
	if err != nil {
		return false
	}
	silent := false
	err = raw.Control(func(fd uintptr) { silent = isIdle(int(fd)) })
	return err == nil && silent
}
