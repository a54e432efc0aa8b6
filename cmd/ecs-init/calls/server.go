package calls

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"ecs/cmd/ecs-init/calls/commands"
	"ecs/cmd/ecs-init/calls/process"
	"ecs/cmd/ecs-init/calls/watches"
	"ecs/internal/sandbox"
)

// maxFileCalls is how many file calls are served at once. Each has a process, and others wait.
const maxFileCalls = 16

// fileCallWait is how long a file call waits for its turn. A control node gives up after 20 s. Before that the caller must learn the cause,
// and after that the call must not have its effect any more.
const fileCallWait = 17 * time.Second

// server answers the calls that the agent passes on.
type server struct {
	starter   *process.Starter
	commands  *commands.Table
	processes processTable
	watches   watches.Table
	fileCalls chan struct{}
	starting  sync.WaitGroup // holds calls back until they can find the command sandbox.OnStartName
}

// answer serves one call.
func (s *server) answer(stream net.Conn) {
	defer stream.Close()
	conn := sandbox.NewConn(stream)
	q, err := conn.Request()
	if err != nil {
		return
	}
	s.starting.Wait()
	if q.Op == sandbox.OpStart {
		s.processes.origins.beforeCommand(s.processes.pids)
	}
	switch q.Op {
	case sandbox.OpStart, sandbox.OpFollow, sandbox.OpResult:
		err = untilAbandoned(stream, func(ctx context.Context) error { return s.commands.Output(ctx, conn, q) })
	case sandbox.OpList:
		err = s.commands.List(conn)
	case sandbox.OpHistory:
		err = s.commands.History(conn, q.Since)
	case sandbox.OpInput, sandbox.OpSignal, sandbox.OpResize:
		err = s.commands.Control(conn, q)
	case sandbox.OpProcesses:
		err = s.processes.list(conn)
	case sandbox.OpSignalProcess:
		err = signalProcess(conn, q.PID, syscall.Signal(q.Signal))
	case sandbox.OpDial:
		err = connectPort(stream, conn, q.Port)
	case sandbox.OpWatch, sandbox.OpWatchEntries, sandbox.OpChanges, sandbox.OpUnwatch:
		err = untilAbandoned(stream, func(ctx context.Context) error { return s.watches.Serve(ctx, conn, q) })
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
	select {
	case s.fileCalls <- struct{}{}:
	case <-time.After(fileCallWait):
		return sandbox.Refuse(sandbox.Busy, "the task serves %d file calls at once, and this one has waited for %s behind others; "+
			"transfer fewer files at once, and close the transfers that you no longer read or write", maxFileCalls, fileCallWait)
	}
	defer func() { <-s.fileCalls }()
	p, err := s.starter.StartFileCall(q.Place, len(s.fileCalls) > 1)
	if err != nil {
		return err
	}
	var sending sync.WaitGroup
	sending.Go(func() {
		if sandbox.NewConn(p.Input).SendRequest(q) != nil {
			return
		}
		if _, err := io.Copy(p.Input, stream); !errors.Is(err, syscall.EPIPE) { // the caller has gone
			p.SignalAlone(syscall.SIGKILL)
			interrupt(stream)
		}
	})
	n, err := io.Copy(stream, p.Output[0])
	p.SignalAlone(syscall.SIGKILL)
	p.Output[0].Close()
	p.Input.Close()
	if n == 0 && err == nil {
		_ = sandbox.NewConn(stream).SendReply(sandbox.Reply{Error: process.ErrStarved})
	}
	interrupt(stream)
	sending.Wait()
	return nil
}
