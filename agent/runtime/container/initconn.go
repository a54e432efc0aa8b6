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
	// writeTimeout is how long a write to ecs-init may block before it fails. Writes should not block for long, because
	// ecs-init reads from the connection whenever it gets CPU time.
	writeTimeout = 10 * time.Second
	// ackAfter is how many unacknowledged bytes of stdout or stderr make the agent send an acknowledgement to ecs-init.
	ackAfter = initwire.AckEvery / 2
	// maxPending limits the messages that wait to be written.
	maxPending = 64
)

var errDisconnected = errors.New("the connection to the container is broken")

// This is a compile-time check that ackAfter > task.HeadBytes (8 KiB). The agent may acknowledge output only once it is
// on disk, because ecs-init then discards its own copy. But the agent may keep stdout or stderr only in memory until
// that stream is longer than task.HeadBytes.
const _ = uint(ackAfter - task.HeadBytes - 1)

// initConn is one connection to a container's ecs-init. One goroutine, the reader, reads from it. Another, the writer,
// writes to it. All other goroutines queue their messages for the writer.
type initConn struct {
	conn  *net.UnixConn
	hello initwire.Hello
	// behind is the machine's clock minus ecs-init's clock. It is 0 except under gVisor. The agent subtracts this
	// offset from each lease deadline that it sends to ecs-init.
	//
	// The offset is computed when ecs-init's Hello message arrives, so it also includes that message's transit time.
	// The deadlines that ecs-init gets are therefore slightly early, and never late.
	behind   time.Duration
	in       *initwire.Reader
	out      *initwire.Writer
	received initwire.Position // received is how much output was passed to the sink. Only the reader uses it.
	acked    initwire.Position // acked is how much output was acknowledged. Only the reader uses it.

	mu struct {
		sync.Mutex
		ack         initwire.Position
		ackPending  bool          // ack has to be written
		lease       time.Duration // lease end to be written; 0: none
		pending     []outgoing
		closed      bool
		interrupted bool // interrupted is true if resume was cancelled. The writer must then send nothing.
	}
	wake chan struct{} // wake tells the writer that there is work. It buffers one signal.
	done chan struct{} // closed when the writer has ended
}

// outgoing is a message, or a piece of standard input.
type outgoing struct {
	message initwire.Message // message is nil for a piece of standard input.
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

// resume answers ecs-init's Hello message. ecs-init sends nothing else until it has this answer. The optional last
// arguments are messages to send along with the answer. That is faster than sending them separately, because ecs-init
// has to wake up only once. If sending fails, resume closes the connection, so ecs-init never gets the unsent part.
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
		<-cut // Wait for the callback above to finish, so that it can't interrupt the next write.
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

// acknowledge tells ecs-init how much output the agent has received, so that ecs-init can drop its own copy. A stream
// (stdout or stderr) is acknowledged only once 32 KiB (ackAfter) of it are unacknowledged, for two reasons:
//   - Smaller amounts are not worth waking ecs-init.
//   - The agent may hold a stream of up to 8 KiB (task.HeadBytes) only in memory. After a restart, the agent needs
//     ecs-init's copy of such a stream.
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

// renew queues a new lease deadline for ecs-init. The deadline is a time on the clock CLOCK_BOOTTIME. If an earlier
// call's deadline is still unsent, only the larger of the two is sent.
func (l *initConn) renew(end time.Duration) {
	l.mu.Lock()
	l.mu.lease = max(l.mu.lease, end)
	l.mu.Unlock()
	wait.Notify(l.wake)
}

// send queues a message.
func (l *initConn) send(m initwire.Message) error { return l.queue(outgoing{message: m}) }

// input queues p as a piece of the program's standard input. The caller must not modify p afterwards.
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

// write sends the queued messages until l.close is called. If sending fails, write closes the connection, so that the
// reader notices the failure.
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

// isAlive reports whether ecs-init is still running. It is meant for an ecs-init that is waiting for its start request,
// and so sends nothing. The connection must therefore be open and have nothing to read. The kernel closes the
// connection when ecs-init ends.
func (l *initConn) isAlive() bool {
	raw, err := l.conn.SyscallConn()
	if err != nil {
		return false
	}
	silent := false
	err = raw.Control(func(fd uintptr) { silent = isIdle(int(fd)) })
	return err == nil && silent
}
