// Package calls has the helper: the part of ecs-init that serves the calls of package sandbox in a task that accepts them.
// It starts commands, keeps their output, lists and signals processes, keeps watches, and connects to ports.
//
// It runs in PID 1, because that is the only process which even root in the container cannot kill or stop.
// So it must never block the whole process, which also enforces the lease, and it must not need a new thread
// (see package serial). It keeps the container's capabilities for the commands that it starts, and therefore
// never opens a file that the task controls: ecs-helper does that, with the rights of the call's user.
//
// Its goroutines end with the process.
//
// PID 1 connects outwards to the agent, because gVisor lets no connection in, and connects again after a restart of the
// agent. The agent raises the priority of PID 1 inside the container. The caller names each command, so that a retried
// call finds the first one. A command is an ordinary process of the container, so the lease, the fence and the disk
// limit need not know about it.
package calls

import (
	"context"
	"io"
	"os"
	"time"

	"github.com/hashicorp/yamux"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/container/privilege"
	"ecs/cmd/ecs-init/calls/commands"
	"ecs/cmd/ecs-init/calls/process"
	"ecs/cmd/ecs-init/calls/serial"
	"ecs/internal/sandbox"
)

const (
	// The pause between attempts to reach the agent grows from firstPause to longestPause. It grows fast,
	// because all sandboxes of a node lose their agent together.
	firstPause, longestPause = 10 * time.Millisecond, 4 * time.Second
	// threads are for package serial, for running goroutines, for Go's poller, for each direction of the
	// connection to the agent, and for listing processes.
	threads = serial.Threads + 5
)

// Helper serves the calls into one container. Its methods may be called concurrently.
type Helper struct {
	// Children must be told of each process that PID 1 reaps.
	Children *process.Children

	nonce   string
	onStart string // see sandbox.OnStartVariable
	server  server
	loans   loans
	redial  chan struct{}
	stop    context.CancelFunc
}

// Start begins to serve calls, whose defaults are in the task's start request. It must be called before the
// task's program runs.
func Start(task initwire.StartRequest) (*Helper, error) {
	task.Files, task.Input = nil, nil
	children, err := process.NewChildren(task.OOMScoreAdj)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	h := &Helper{Children: children, nonce: task.Helper.Nonce, redial: make(chan struct{}, 1), stop: stop}
	if task.Helper.Idle {
		h.onStart, task.Env = cutOnStart(task.Env)
	}
	starter := process.NewStarter(task, children, &h.loans)
	h.server = server{starter: starter, commands: commands.New(starter, task.Helper.Output), fileCalls: make(chan struct{}, maxFileCalls)}
	h.server.watches.Start = starter.StartWatch
	if h.onStart != "" {
		h.server.starting.Add(1)
		h.server.processes.origins.hasOnStart = true
	}
	privilege.MakeThreads(threads)
	go h.run(ctx)
	return h, nil
}

// Stop breaks all calls off. No command starts after it, and the end of none is reported. It does not block.
func (h *Helper) Stop() {
	h.Children.Close()
	h.stop()
}

// AgentIsBack ends the pause before the next attempt to connect. It does not block.
func (h *Helper) AgentIsBack() {
	select {
	case h.redial <- struct{}{}:
	default:
	}
}

// run connects to the agent whenever there is no connection.
func (h *Helper) run(ctx context.Context) {
	for pause := firstPause; ctx.Err() == nil; {
		if conn, err := dialAgent(); err == nil {
			h.serve(ctx, conn)
			conn.Close()
			pause = firstPause
		}
		select {
		case <-time.After(pause):
			pause = min(4*pause, longestPause)
		case <-h.redial:
			pause = firstPause
		}
	}
}

// dialAgent does not use package serial, so that no stream of a command can hold up the connection.
func dialAgent() (*os.File, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.Connect(fd, &unix.SockaddrUnix{Name: initwire.Dir + "/" + initwire.HelperSocket}); err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), "agent"), nil
}

func (h *Helper) serve(ctx context.Context, conn io.ReadWriteCloser) {
	if _, err := io.WriteString(conn, h.nonce); err != nil {
		return
	}
	config := yamux.DefaultConfig()
	config.EnableKeepAlive, config.LogOutput, config.AcceptBacklog = false, io.Discard, sandbox.MaxCalls
	config.StreamCloseTimeout = 0 // a reset would discard what a slow caller has not read yet
	// The clock goes on while the container is frozen, and the task may leave this process little CPU time.
	config.ConnectionWriteTimeout, config.StreamOpenTimeout = initwire.LongestPause+time.Minute, 0
	session, err := yamux.Server(conn, config)
	if err != nil {
		return
	}
	defer session.Close()
	h.loans.use(session)
	for {
		stream, err := session.AcceptStreamWithContext(ctx)
		if err != nil {
			return
		}
		go h.server.answer(stream)
	}
}
