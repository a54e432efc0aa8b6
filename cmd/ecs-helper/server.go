package main

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/yamux"

	"ecs/agent/runtime/container/initwire"
	"ecs/cmd/ecs-helper/commands"
	"ecs/cmd/ecs-helper/process"
	"ecs/internal/sandbox"
)

const (
	// redialPause is the pause between attempts to reach an agent that restarts.
	redialPause = 100 * time.Millisecond
	// maxFileCalls is how many file calls are served at once. Each has a process, and others wait.
	maxFileCalls = 16
	// portTimeout is how long a server in the container may take to accept a connection, and to take data.
	portTimeout = 2 * time.Minute
)

// server answers the calls that the agent passes on.
type server struct {
	nonce     string
	starter   *process.Starter
	commands  *commands.Table
	fileCalls chan struct{}
}

// run connects to the agent whenever there is no connection. It never returns.
func (s *server) run() {
	for ; ; time.Sleep(redialPause) {
		if conn, err := net.Dial("unix", initwire.Dir+"/"+initwire.HelperSocket); err == nil {
			s.serve(conn)
			conn.Close()
		}
	}
}

func (s *server) serve(conn net.Conn) {
	if _, err := io.WriteString(conn, s.nonce); err != nil {
		return
	}
	config := yamux.DefaultConfig()
	config.EnableKeepAlive, config.LogOutput, config.AcceptBacklog = false, io.Discard, sandbox.MaxCalls
	config.StreamCloseTimeout = 0 // a reset would discard what a slow caller has not read yet
	session, err := yamux.Server(conn, config)
	if err != nil {
		return
	}
	defer session.Close()
	for {
		stream, err := session.Accept()
		if err != nil {
			return
		}
		go s.answer(stream)
	}
}

// answer serves one call.
func (s *server) answer(stream net.Conn) {
	defer stream.Close()
	conn := sandbox.NewConn(stream)
	q, err := conn.Request()
	if err != nil {
		return
	}
	switch q.Op {
	case sandbox.OpStart, sandbox.OpFollow, sandbox.OpResult:
		err = untilAbandoned(stream, func(ctx context.Context) error { return s.commands.Output(ctx, conn, q) })
	case sandbox.OpList:
		err = s.commands.List(conn)
	case sandbox.OpInput, sandbox.OpSignal, sandbox.OpResize:
		err = s.commands.Control(conn, q)
	case sandbox.OpDial:
		err = connectPort(stream, conn, q.Port)
	default:
		err = s.passToFileProcess(stream, q)
	}
	if refusal, ok := errors.AsType[*sandbox.Error](err); ok { // any other error is the stream's own
		_ = conn.SendReply(sandbox.Reply{Error: refusal})
	}
}

// interrupt ends the reads and writes of a stream that are in progress.
func interrupt(stream net.Conn) { _ = stream.SetDeadline(time.Unix(1, 0)) }

// untilAbandoned serves a call whose caller sends nothing more. The context ends if the caller closes the stream.
func untilAbandoned(stream net.Conn, serve func(context.Context) error) error {
	ctx, cancel := context.WithCancel(context.Background())
	go func() { // ends when the agent closes the stream, which it always does
		defer cancel()
		_, _ = stream.Read(make([]byte, 1))
		interrupt(stream)
	}()
	return serve(ctx)
}

// passToFileProcess starts a process as the call's user, and lets it have the rest of the call.
func (s *server) passToFileProcess(stream net.Conn, q sandbox.Request) error {
	s.fileCalls <- struct{}{}
	defer func() { <-s.fileCalls }()
	p, err := s.starter.StartOwn([]string{initwire.HelperPath, filesArgument, s.starter.Workdir()}, q.Place.User)
	if err != nil {
		return err
	}
	p.Output[1].Close()
	var sending sync.WaitGroup
	sending.Go(func() {
		if sandbox.NewConn(p.Input).SendRequest(q) != nil {
			return
		}
		if _, err := io.Copy(p.Input, stream); !errors.Is(err, syscall.EPIPE) { // the caller has gone
			p.Signal(syscall.SIGKILL)
			interrupt(stream)
		}
	})
	n, err := io.Copy(stream, p.Output[0])
	p.Signal(syscall.SIGKILL)
	p.Output[0].Close()
	p.Input.Close()
	if n == 0 && err == nil {
		_ = sandbox.NewConn(stream).SendReply(sandbox.Reply{Error: process.ErrStarved})
	}
	interrupt(stream)
	sending.Wait()
	return nil
}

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
		if _, err := io.Copy(conn, struct{ io.Reader }{tcp}); err != nil || conn.CloseWrite() != nil || ended.Add(1) == 2 {
			interrupt(stream)
		}
	})
	if _, err = io.Copy(impatient{tcp}, conn); err == nil {
		_ = tcp.CloseWrite()
	} else if errors.As(err, new(*net.OpError)) && !errors.Is(err, os.ErrDeadlineExceeded) {
		_, err = io.Copy(io.Discard, conn) // the server takes no more, but the caller's direction has yet to end
	}
	if err != nil {
		_ = tcp.SetLinger(0) // the server has stalled or the caller's stream has broken, so bytes may be missing
	} else if ended.Add(1) < 2 {
		_, _ = io.Copy(io.Discard, stream) // the server may still answer
	}
	interrupt(stream)
	tcp.Close()
	receiving.Wait()
	return nil
}

// dialLoopback tries IPv4 and then IPv6, because servers that listen on "localhost" choose either.
func dialLoopback(port uint16) (*net.TCPConn, error) {
	dialer := net.Dialer{Timeout: portTimeout}
	for _, address := range []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()} {
		if tcp, err := dialer.DialTCP(context.Background(), "tcp", netip.AddrPort{}, netip.AddrPortFrom(address, port)); err == nil {
			return tcp, nil
		}
	}
	return nil, sandbox.Refuse(sandbox.PortClosed, "nothing in the task listens on port %d of its loopback address", port)
}

// impatient limits each write, because the end of the stream shows only after the bytes before it.
type impatient struct{ conn net.Conn }

func (w impatient) Write(p []byte) (int, error) {
	_ = w.conn.SetWriteDeadline(time.Now().Add(portTimeout)) // if the connection is closed, Write fails too
	return w.conn.Write(p)
}
