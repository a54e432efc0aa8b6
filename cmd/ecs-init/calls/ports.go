package calls

import (
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"ecs/cmd/ecs-init/calls/serial"
	"ecs/internal/sandbox"
)

// portTimeout is how long a server in the container may take to accept a connection, and to take data.
const portTimeout = 2 * time.Minute

// connectPort carries one TCP connection to a port at the container's loopback address.
func connectPort(stream net.Conn, conn *sandbox.Conn, port uint16) error {
	tcp, err := dialLoopback(port)
	if err != nil {
		return err
	}
	defer tcp.Close()
	if err := conn.SendReply(sandbox.Reply{}); err != nil {
		return err
	}
	var receiving sync.WaitGroup
	var ended atomic.Int32 // directions; the call is over when both have ended
	receiving.Go(func() {
		_, err := io.Copy(conn, tcp)
		if errors.Is(err, unix.ECONNRESET) { // without this reply, the caller would blame the machine
			_ = conn.SendReply(sandbox.Reply{Error: sandbox.Refuse(sandbox.PortClosed, "the program at port %d has reset the connection", port)})
		}
		if err != nil || conn.CloseWrite() != nil || ended.Add(1) == 2 {
			interrupt(stream)
		}
	})
	if _, err = io.Copy(impatient{tcp}, conn); err == nil {
		_ = tcp.Control(func(fd int) error { return unix.Shutdown(fd, unix.SHUT_WR) })
	} else if errors.As(err, new(unix.Errno)) {
		_, err = io.Copy(io.Discard, conn) // the server takes no more, but the caller's direction has yet to end
	}
	if err != nil { // the server has stalled or the caller's stream has broken, so a reset says that bytes may be missing
		_ = tcp.Control(func(fd int) error {
			return unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
		})
	} else if ended.Add(1) < 2 {
		_, _ = io.Copy(io.Discard, stream) // the server may still answer
	}
	interrupt(stream)
	tcp.Close()
	receiving.Wait()
	return nil
}

// dialLoopback tries IPv4 and then IPv6, because servers that listen on "localhost" choose either.
func dialLoopback(port uint16) (*serial.File, error) {
	tcp, err := dialTCP(unix.AF_INET, &unix.SockaddrInet4{Port: int(port), Addr: [4]byte{127, 0, 0, 1}})
	if err != nil {
		tcp, err = dialTCP(unix.AF_INET6, &unix.SockaddrInet6{Port: int(port), Addr: [16]byte{15: 1}})
	}
	if err != nil {
		return nil, sandbox.Refuse(sandbox.PortClosed, "nothing in the task listens on port %d of its loopback address", port)
	}
	return tcp, nil
}

// dialTCP does without package net, whose system calls would not take turns.
func dialTCP(family int, to unix.Sockaddr) (tcp *serial.File, err error) {
	var fd int
	serial.Do(func() {
		if fd, err = unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0); err == nil {
			_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1) // only for speed
		}
	})
	if err != nil {
		return nil, err
	}
	tcp = serial.NewFile(fd)
	tcp.SetWriteDeadline(time.Now().Add(portTimeout))
	err = tcp.WhenWritable(func(fd int) error { // a repeated connect reports how the first one has ended
		switch err := unix.Connect(fd, to); err {
		case unix.EINPROGRESS, unix.EALREADY:
			return unix.EAGAIN
		case unix.EISCONN:
			return nil
		default:
			return err
		}
	})
	if err != nil {
		tcp.Close()
		return nil, err
	}
	return tcp, nil
}

// impatient limits each write, because the end of the stream shows only after the bytes before it.
type impatient struct{ tcp *serial.File }

func (w impatient) Write(p []byte) (int, error) {
	w.tcp.SetWriteDeadline(time.Now().Add(portTimeout))
	n, err := w.tcp.Write(p)
	// After a write, Linux delays acknowledgements by 40 ms. A server that writes headers and body separately waits for one in between.
	_ = w.tcp.Control(func(fd int) error { return unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1) }) // only for speed
	return n, err
}
