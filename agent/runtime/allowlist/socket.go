package allowlist

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"ecs/internal/wait"
)

const (
	// receiveBuffer is the normal size in bytes of a socket's receive buffer. The kernel doubles this value.
	receiveBuffer = 64 << 10
	// unsentBytes limits how many bytes can queue up in a socket's send buffer when the peer does not read.
	unsentBytes = 32 << 10
)

func control(raw syscall.RawConn, do func(fd int) error) (err error) {
	controlErr := raw.Control(func(fd uintptr) { err = do(int(fd)) })
	return errors.Join(controlErr, err)
}

func onSocket(c syscall.Conn, do func(fd int) error) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	return control(raw, do)
}

// setOptions limits the buffers of a new socket. If largeBuffer is true, the socket gets a larger receive buffer for
// fast downloads from distant hosts.
//
// setOptions also makes the kernel send a TCP reset instead of a FIN when the socket is closed. If the agent died in
// the middle of a download, a FIN would make the download look complete.
func setOptions(fd int, largeBuffer bool) error {
	size := receiveBuffer
	if largeBuffer {
		size = largeBufferMemory / 2
	}
	return errors.Join(
		unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}),
		unix.SetsockoptInt(fd, unix.SOL_TCP, unix.TCP_NOTSENT_LOWAT, unsentBytes),
		setReceiveBuffer(fd, size),
	)
}

// setReceiveBuffer sets the size of a socket's receive buffer. If this process has CAP_NET_ADMIN, the size may exceed
// the machine's limit, net.core.rmem_max.
func setReceiveBuffer(fd, bytes int) error {
	if unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, bytes) == nil {
		return nil
	}
	return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, bytes)
}

// infoOf returns the kernel's TCP information about a socket. If this process has already closed the socket, the result
// has the state "closed".
func infoOf(c syscall.Conn) (info *unix.TCPInfo) {
	err := onSocket(c, func(fd int) (err error) {
		info, err = unix.GetsockoptTCPInfo(fd, unix.SOL_TCP, unix.TCP_INFO)
		return err
	})
	if err != nil {
		return &unix.TCPInfo{State: unix.BPF_TCP_CLOSE}
	}
	return info
}

// side is one of the two TCP connections that make up a proxied connection: the one to the task's program, or the one
// to the remote server. Only one goroutine at a time may read from it.
type side struct {
	*net.TCPConn
	isWebPort bool // isWebPort is true if the destination port is 80 or 443.
	// bytesRead lets wasReset tell a reset from a normal close.
	bytesRead uint64
}

// Read implements io.Reader.
func (s *side) Read(p []byte) (int, error) {
	n, err := s.TCPConn.Read(p)
	s.bytesRead += uint64(n)
	if err == io.EOF && s.wasReset() {
		err = unix.ECONNRESET
	}
	return n, err
}

// WriteTo implements io.WriterTo. On ports 80 and 443, it uses splice to copy data to a *net.TCPConn inside the kernel.
// On other ports it avoids splice, because splice hangs forever on TCP urgent data, which FTP, telnet and Oracle send.
func (s *side) WriteTo(w io.Writer) (int64, error) {
	if !s.isWebPort {
		return io.Copy(w, struct{ io.Reader }{s})
	}
	n, err := io.Copy(w, s.TCPConn)
	s.bytesRead += uint64(n)
	if err == nil && s.wasReset() {
		err = unix.ECONNRESET
	}
	return n, err
}

// copyN copies length bytes to another connection with splice. It may only be used on ports 80 and 443, because
// protocols on other ports may send TCP urgent data, on which splice hangs forever.
func (s *side) copyN(to *net.TCPConn, length int64) error {
	n, err := io.CopyN(to, s.TCPConn, length)
	s.bytesRead += uint64(n)
	return err
}

// wasReset reports whether the EOF that a read has just returned was caused by a TCP reset. The kernel returns the
// error for a reset only once. If a write has already got that error, a read gets EOF instead.
//
// The byte counts tell a reset from a normal close. A normal close sends a FIN, which the kernel counts as one received
// byte. So after a normal close, the kernel's count is higher than s.bytesRead. After a reset without a FIN, it is not.
func (s *side) wasReset() bool {
	info := infoOf(s)
	return info.State == unix.BPF_TCP_CLOSE && info.Bytes_received <= s.bytesRead
}

// isClosed reports whether the connection was reset, or has ended in both directions.
func (s *side) isClosed() bool { return infoOf(s).State == unix.BPF_TCP_CLOSE }

// peerHasGivenUp reports whether the peer no longer wants the connection. That is true in these cases:
//   - The connection was reset, or has ended in both directions.
//   - On port 80 or 443, the peer has closed its end. A web client does not close while it waits for a response.
//   - On another port, the peer has closed its end without sending any data. A peer that sends data and closes at once
//     still expects the proxy to deliver the data.
func (s *side) peerHasGivenUp() bool {
	info := infoOf(s)
	peerHasClosed := info.State == unix.BPF_TCP_CLOSE_WAIT
	sentNothing := info.Bytes_received <= 1 // The kernel counts the FIN as one byte.
	return info.State == unix.BPF_TCP_CLOSE || peerHasClosed && (s.isWebPort || sentNothing)
}

// awaitClosed blocks until the connection has been reset, or has ended in both directions.
func (s *side) awaitClosed() {
	if raw, err := s.SyscallConn(); err == nil {
		// The error is ignored. raw.Read fails when this process closes the socket, and that also counts as closed.
		_ = raw.Read(func(uintptr) bool { return s.isClosed() })
	}
}

// awaitAcked waits until the peer has acknowledged all written data. Call it before a reset, which would discard the
// unacknowledged data. It returns early when the connection is closed or the time limit has passed. A limit of 0 means
// no limit. It has to poll, because Go's network poller has no event for an acknowledgement.
func (s *side) awaitAcked(limit time.Duration) {
	pauses := wait.Backoff{First: time.Millisecond, Longest: 250 * time.Millisecond}
	for began := time.Now(); limit == 0 || time.Since(began) < limit; time.Sleep(pauses.Next()) {
		if info := infoOf(s); info.State == unix.BPF_TCP_CLOSE || info.Unacked+info.Notsent_bytes == 0 {
			return
		}
	}
}

// watch calls condition() once per interval, in the background. After condition() has returned true, watch waits one
// more interval, so that a transfer in progress can finish, and then calls action(). The returned function stops the
// polling.
//
// Polling is needed because a proxied connection has two sockets. A goroutine that is blocked on one socket does not
// notice what happens to the other.
func watch(interval time.Duration, condition func() bool, action func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	watching.Go(func() {
		for was := false; wait.Sleep(ctx, interval) == nil; was = condition() {
			if was {
				action()
				return
			}
		}
	})
	return func() {
		cancel()
		watching.Wait()
	}
}

// queued returns how many connections are waiting to be accepted. For a listening socket, Linux reports that number in
// the field Unacked of TCP_INFO.
func queued(l *net.TCPListener) int { return int(infoOf(l).Unacked) }
