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
	// receiveBuffer is in bytes, and the kernel doubles it. unsentBytes limits what waits for a peer that does not read.
	receiveBuffer = 64 << 10
	unsentBytes   = 32 << 10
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

// setOptions limits the buffers of a new socket; see maxWide. It also makes closing the socket reset its
// connection. Otherwise a download that the agent's death has cut off would look complete.
func setOptions(fd int, wide bool) error {
	size := receiveBuffer
	if wide {
		size = wideMemory / 2
	}
	return errors.Join(unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}),
		unix.SetsockoptInt(fd, unix.SOL_TCP, unix.TCP_NOTSENT_LOWAT, unsentBytes), setReceiveBuffer(fd, size))
}

// setReceiveBuffer exceeds the machine's net.core.rmem_max if this process may do that.
func setReceiveBuffer(fd, bytes int) error {
	if unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, bytes) == nil {
		return nil
	}
	return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, bytes)
}

// infoOf describes a socket. One that this process has closed appears as closed.
func infoOf(c syscall.Conn) (info *unix.TCPInfo) {
	if onSocket(c, func(fd int) (err error) {
		info, err = unix.GetsockoptTCPInfo(fd, unix.SOL_TCP, unix.TCP_INFO)
		return err
	}) != nil {
		return &unix.TCPInfo{State: unix.BPF_TCP_CLOSE}
	}
	return info
}

// side is the agent's connection to a program or to a host. One goroutine at a time may read from it.
type side struct {
	*net.TCPConn
	web  bool   // the connection is to a port of the web
	read uint64 // bytes
}

// Read implements io.Reader.
func (s *side) Read(p []byte) (int, error) {
	n, err := s.TCPConn.Read(p)
	if s.read += uint64(n); err == io.EOF && s.wasCutOff() {
		err = unix.ECONNRESET
	}
	return n, err
}

// WriteTo implements io.WriterTo. On the ports of the web, data for a *net.TCPConn stays in the kernel. Elsewhere
// that would not work, because splice stops for good at the urgent data that FTP, telnet and Oracle send.
func (s *side) WriteTo(w io.Writer) (int64, error) {
	if !s.web {
		return io.Copy(w, struct{ io.Reader }{s})
	}
	n, err := io.Copy(w, s.TCPConn)
	if s.read += uint64(n); err == nil && s.wasCutOff() {
		err = unix.ECONNRESET
	}
	return n, err
}

// copyN copies a number of bytes within the kernel. It is only for the ports of the web; see WriteTo.
func (s *side) copyN(to *net.TCPConn, length int64) error {
	n, err := io.CopyN(to, s.TCPConn, length)
	s.read += uint64(n)
	return err
}

// wasCutOff reports whether the end that a read has found was really a reset. The kernel reports a reset only once,
// and a write may have got it. It counts a FIN as a received byte, so after an orderly end it has received more than was read.
func (s *side) wasCutOff() bool {
	info := infoOf(s)
	return info.State == unix.BPF_TCP_CLOSE && info.Bytes_received <= s.read
}

// isClosed reports whether the connection was reset, or has ended in both directions.
func (s *side) isClosed() bool { return infoOf(s).State == unix.BPF_TCP_CLOSE }

// hasGivenUp reports whether a program no longer wants its connection. Outside of the web, a program may send its data
// and close at once, and still expects that data to arrive.
func (s *side) hasGivenUp() bool {
	info := infoOf(s)
	return info.State == unix.BPF_TCP_CLOSE || info.State == unix.BPF_TCP_CLOSE_WAIT && (s.web || info.Bytes_received <= 1)
}

// awaitClosed blocks until isClosed is true.
func (s *side) awaitClosed() {
	if raw, err := s.SyscallConn(); err == nil {
		_ = raw.Read(func(uintptr) bool { return s.isClosed() }) // it fails if this process closes the socket
	}
}

// flush waits until the peer has received all that was written, which a reset would discard. It also returns
// when the connection is closed, and after the limit unless that is 0. It polls, because Go's poller has no event for an acknowledgement.
func (s *side) flush(limit time.Duration) {
	pauses := wait.Backoff{First: time.Millisecond, Longest: 250 * time.Millisecond}
	for began := time.Now(); limit == 0 || time.Since(began) < limit; time.Sleep(pauses.Next()) {
		if info := infoOf(s); info.State == unix.BPF_TCP_CLOSE || info.Unacked+info.Notsent_bytes == 0 {
			return
		}
	}
}

// watch polls gone. One interval after gone has returned true it calls giveUp, unless stop was called first. A goroutine
// that waits for one socket does not notice what happens to the other one.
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
	return func() { cancel(); watching.Wait() }
}

// queued returns how many connections wait to be accepted. For a listener the kernel reports that in this field.
func queued(l *net.TCPListener) int { return int(infoOf(l).Unacked) }
