package hostproxy

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"ecs/internal/wait"
)

const (
	// receiveBuffer is in bytes, and the kernel doubles it. unsentBytes limits what waits for a peer that does not read.
	receiveBuffer = 96 << 10
	unsentBytes   = 64 << 10
	// flushTimeout is how long one side may take to accept the last data of the other side, which has failed.
	flushTimeout = 5 * time.Second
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
	err := errors.Join(unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}),
		unix.SetsockoptInt(fd, unix.SOL_TCP, unix.TCP_NOTSENT_LOWAT, unsentBytes))
	if err != nil || wide {
		return err
	}
	return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, receiveBuffer)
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

// isClosed reports whether a connection was reset, or has ended in both directions.
func isClosed(c *net.TCPConn) bool { return infoOf(c).State == unix.BPF_TCP_CLOSE }

// awaitClosed blocks until isClosed is true.
func awaitClosed(c *net.TCPConn) {
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Read(func(uintptr) bool { return isClosed(c) }) // it fails if this process closes the socket
	}
}

// flush waits, for at most flushTimeout, until the peer has received all that was written. A reset would discard it.
func flush(c *net.TCPConn) {
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	for pauses := (wait.Backoff{First: time.Millisecond, Longest: 100 * time.Millisecond}); ; {
		info := infoOf(c)
		if info.State == unix.BPF_TCP_CLOSE || info.Unacked+info.Notsent_bytes == 0 || pauses.Wait(ctx) != nil {
			return
		}
	}
}

// queued returns how many connections wait to be accepted. For a listener the kernel reports that in this field.
func queued(l *net.TCPListener) int { return int(infoOf(l).Unacked) }
