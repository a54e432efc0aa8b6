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
	// unsentBytes limits how much data waits in a socket for a peer that does not read.
	unsentBytes = 32 << 10
)

func control(raw syscall.RawConn, do func(fd int) error) (err error) {
	outer := raw.Control(func(fd uintptr) { err = do(int(fd)) })
	return errors.Join(outer, err)
}

func onSocket(c syscall.Conn, do func(fd int) error) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	return control(raw, do)
}

// setOptions limits the buffers of a new socket. The comment on maxLargeBuffers explains largeBuffer. setOptions also
// makes closing the socket reset the connection. Without the reset, a download would look complete if the agent died in
// the middle of it.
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

// setReceiveBuffer sets the size of a socket's receive buffer. The size can exceed the machine's net.core.rmem_max if
// this process has the permission for that.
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

// side is the agent's connection to a program or to a host. One goroutine at a time may read from it.
type side struct {
	*net.TCPConn
	web  bool   // web is true if the connection is for a web port (80 or 443).
	read uint64 // read counts the bytes that have been read, for wasCutOff.
}

// Read implements io.Reader.
func (s *side) Read(p []byte) (int, error) {
	n, err := s.TCPConn.Read(p)
	s.read += uint64(n)
	if err == io.EOF && s.wasCutOff() {
		err = unix.ECONNRESET
	}
	return n, err
}

// WriteTo implements io.WriterTo. On the web ports, data for a *net.TCPConn is copied inside the kernel with splice. On
// other ports WriteTo avoids splice, which stalls forever at the TCP urgent data that FTP, telnet and Oracle send.
func (s *side) WriteTo(w io.Writer) (int64, error) {
	if !s.web {
		return io.Copy(w, struct{ io.Reader }{s})
	}
	n, err := io.Copy(w, s.TCPConn)
	s.read += uint64(n)
	if err == nil && s.wasCutOff() {
		err = unix.ECONNRESET
	}
	return n, err
}

// copyN copies length bytes inside the kernel. It may only be used on the web ports, for the reason given at WriteTo.
func (s *side) copyN(to *net.TCPConn, length int64) error {
	n, err := io.CopyN(to, s.TCPConn, length)
	s.read += uint64(n)
	return err
}

// wasCutOff reports whether the EOF that a read has returned was really a reset. The kernel reports a reset only once,
// and a write may already have consumed that error. The kernel counts a FIN as one received byte, so after an orderly
// close the count of received bytes is greater than s.read.
func (s *side) wasCutOff() bool {
	info := infoOf(s)
	return info.State == unix.BPF_TCP_CLOSE && info.Bytes_received <= s.read
}

// isClosed reports whether the connection was reset, or has ended in both directions.
func (s *side) isClosed() bool { return infoOf(s).State == unix.BPF_TCP_CLOSE }

// hasGivenUp reports whether the peer no longer wants the connection. On ports other than the web ports, a program may
// send its data, close at once, and still expect the data to arrive. On those ports, a close therefore counts as giving
// up only if the program has sent nothing.
func (s *side) hasGivenUp() bool {
	info := infoOf(s)
	peerHasClosed := info.State == unix.BPF_TCP_CLOSE_WAIT
	sentNothing := info.Bytes_received <= 1 // The kernel counts the FIN as one byte.
	return info.State == unix.BPF_TCP_CLOSE || peerHasClosed && (s.web || sentNothing)
}

// awaitClosed blocks until isClosed is true.
func (s *side) awaitClosed() {
	if raw, err := s.SyscallConn(); err == nil {
		// raw.Read fails if this process closes the socket, and isClosed is true in that case too.
		_ = raw.Read(func(uintptr) bool { return s.isClosed() })
	}
}

// flush waits until the peer has acknowledged all written data, because a reset would discard the rest. It returns
// early when the connection is closed or the time limit has passed. A limit of 0 means no limit. flush has to poll,
// because Go's network poller has no event for an acknowledgement.
func (s *side) flush(limit time.Duration) {
	pauses := wait.Backoff{First: time.Millisecond, Longest: 250 * time.Millisecond}
	for began := time.Now(); limit == 0 || time.Since(began) < limit; time.Sleep(pauses.Next()) {
		if info := infoOf(s); info.State == unix.BPF_TCP_CLOSE || info.Unacked+info.Notsent_bytes == 0 {
			return
		}
	}
}

// watch calls gone once per interval. One interval after gone has returned true, watch calls giveUp, unless stop was
// called first. The polling is needed because a goroutine that is blocked on one socket of a proxied connection does
// not notice what happens to the other socket.
func watch(interval time.Duration, gone func() bool, giveUp func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	watching.Go(func() {
		for was := false; wait.Sleep(ctx, interval) == nil; was = gone() {
			if was {
				giveUp()
				return
			}
		}
	})
	return func() {
		cancel()
		watching.Wait()
	}
}

// queued returns how many connections wait to be accepted. For a listener, the kernel reports that number in Unacked.
func queued(l *net.TCPListener) int { return int(infoOf(l).Unacked) }
