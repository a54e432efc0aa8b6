package container

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/fence"
	"ecs/internal/cgroup"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// While the agent waits for a container's PID 1 to reconnect, it repeatedly checks whether the container still has
	// processes. The interval between the checks grows from firstRedial to longestRedial.
	firstRedial   = 5 * time.Millisecond
	longestRedial = 100 * time.Millisecond
	// adoptTimeout is how long a restarted agent waits for the PID 1 of a running container to reconnect. PID 1 tries
	// to connect at least once a second.
	adoptTimeout = 10 * time.Second
	// adoptCheck applies while a restarted agent waits for a container's PID 1 to reconnect. It is the first interval
	// between the checks of whether the container still has processes. It is longer than firstRedial, because the agent
	// may wait for a thousand containers at once.
	adoptCheck = 250 * time.Millisecond
	// stateTimeout is the timeout for asking Docker Engine or the OCI runtime whether the container is running.
	stateTimeout = 10 * time.Second
)

var (
	errEnded  = errors.New("no process of the container is left")
	errLapsed = errors.New("the container's init did not reconnect before its lease ended")
)

// link handles the communication with init, the container's PID 1, and waits for init to reconnect if the connection
// breaks. It passes the program's output on to a runtime.Sink, sends the program's input to init, and collects init's
// reports of the program's start and exit.
type link struct {
	life  *Lifetime
	procs *processes
	lease *lease
	// dir is the container's directory on the host. It holds the socket to which init connects.
	dir string

	// The following fields belong to the task that the container runs. The method assign sets them.
	sink  runtime.Sink
	input *input
	log   *slog.Logger

	// conn is the current connection to ecs-init. It is nil while ecs-init is not connected.
	conn   atomic.Pointer[initConn]
	report initReport
	// started is closed when ecs-init reports the program's start. If no start is ever reported, it is closed right
	// after the channel done is closed.
	started chan struct{}
	// done is closed when ecs-init has reported how the program ended, or when the connection to ecs-init is lost for
	// good.
	done chan struct{}
}

// initReport holds what init, the container's PID 1, has reported about the program. The goroutine that runs
// link.follow writes the fields before it closes link.started or link.done.
type initReport struct {
	started *initwire.Started
	failed  *initwire.Failed
	exit    *initwire.Exit
	// at is the time (CLOCK_BOOTTIME) when the agent learned of the program's end or lost the connection to init.
	at time.Duration
	// lost is the reason why the agent stopped waiting for init to reconnect, or nil.
	lost error
	// used is the container's resource usage at the time when the connection to init broke.
	used task.Usage
	// sink is the first error from storing the program's output.
	sink error
}

func newLink(life *Lifetime, procs *processes, lease *lease, dir string) *link {
	return &link{life: life, procs: procs, lease: lease, dir: dir, started: make(chan struct{}), done: make(chan struct{})}
}

// assign sets where the program's output goes and where its input comes from. It is separate from newLink because a
// container can be started before it is given a task.
func (k *link) assign(o runtime.StartRequest, log *slog.Logger) {
	k.sink, k.input, k.log = o.Output, newInput(o.Spec.OpenStdin, int64(len(o.Spec.Stdin))), log
}

// disconnect closes a connection and stops using it.
func (k *link) disconnect(l *initConn) {
	k.input.attach(nil)
	k.conn.Store(nil)
	l.close()
}

// send sends a message to init, the container's PID 1. If the program has ended, send does nothing.
func (k *link) send(m initwire.Message) error {
	if wait.IsClosed(k.done) {
		return nil
	}
	l := k.conn.Load()
	if l == nil {
		return fmt.Errorf("container %s: %w", k.procs, errDisconnected)
	}
	if err := l.send(m); err != nil && !wait.IsClosed(k.done) {
		return fmt.Errorf("container %s: %w", k.procs, err)
	}
	return nil
}

// follow reads the messages from init, the container's PID 1, and waits for a new connection if one breaks. It stops
// reading when init has reported how the program ended, or can no longer reconnect. No other goroutine writes the
// program's output to the sink.
func (k *link) follow(l *initConn) {
	for {
		err := k.listen(l)
		if err == nil {
			break
		}
		k.report.at = fence.Boottime()
		// The usage is read now, because the engine soon removes the cgroup of a container that has ended.
		k.report.used = k.procs.usage()
		k.disconnect(l)
		if l, err = k.awaitReconnect(l.have, l.acked, err); err != nil {
			k.report.lost = err
			break
		}
	}
	k.input.close()
	if k.report.sink != nil {
		k.log.Warn("output sink failed", "container", k.procs.String(), "err", k.report.sink)
	}
	close(k.done)
	if k.report.started == nil {
		// The program never started. k.started is closed only after k.done, so that Start finds the reason for the
		// failure when it wakes up.
		close(k.started)
	}
	if l != nil {
		<-k.life.Done()
		k.disconnect(l)
	}
}

// listen handles the messages that arrive on one connection. It returns nil when the container has reported the
// program's end.
func (k *link) listen(l *initConn) error {
	unwatch := context.AfterFunc(k.life, func() { l.conn.SetReadDeadline(time.Unix(1, 0)) })
	defer unwatch()
	for {
		f, err := l.in.Next()
		if err != nil {
			return err
		}
		over, err := k.handleFrame(l, f)
		if over || err != nil {
			return err
		}
	}
}

// handleFrame handles one message from the container's PID 1. over is true if the message says that the program has
// exited or has failed to start.
func (k *link) handleFrame(l *initConn, f initwire.Frame) (over bool, err error) {
	switch f.Kind {
	case initwire.KindStdout:
		return false, k.writeOutput(l, f, k.sink.Stdout, &l.have.Stdout)
	case initwire.KindStderr:
		return false, k.writeOutput(l, f, k.sink.Stderr, &l.have.Stderr)
	}
	m, err := f.Message()
	if err != nil {
		return false, err
	}
	switch m := m.(type) {
	case initwire.Started:
		if k.report.started == nil {
			m.Boottime += l.behind
			k.report.started = &m
			close(k.started)
		}
	case initwire.StdinTaken:
		k.input.taken(m)
	case initwire.Failed:
		k.report.failed, k.report.at = &m, fence.Boottime()
		return true, nil
	case initwire.Exit:
		m.Started, m.Ended = m.Started+l.behind, m.Ended+l.behind
		k.report.exit, k.report.at = &m, fence.Boottime()
		return true, nil
	default:
		return false, fmt.Errorf("unexpected message of kind %d from init", f.Kind)
	}
	return false, nil
}

// writeOutput writes the piece of the program's stdout or stderr in frame f to the given writer. *have is the offset up
// to which that stream has already been written. Bytes before that offset are skipped, because ecs-init resends output
// after a reconnect.
func (k *link) writeOutput(l *initConn, f initwire.Frame, to io.Writer, have *int64) error {
	offset, data, err := f.Data()
	if err != nil {
		return err
	}
	skipLost(to, have, offset)
	if known := *have - offset; known < int64(len(data)) {
		if _, err := to.Write(data[known:]); err != nil && k.report.sink == nil {
			// *have is advanced below despite the error. It must match the writer's own count of bytes, and the writer
			// also counts the bytes of a failed write.
			k.report.sink = err
		}
		*have += int64(len(data)) - known
	}
	l.acknowledge()
	return nil
}

// skipLost handles a gap in a program's stdout or stderr. The stream has been written up to *have, and the available
// output continues at offset. If bytes are missing in between, skipLost tells the writer how many, and sets *have to
// offset.
//
// A gap arises because ecs-init does not resend output that the agent has acknowledged. The agent may have failed to
// store that output before a restart, or the output may have been damaged on the agent's disk.
func skipLost(to io.Writer, have *int64, offset int64) {
	if gap := offset - *have; gap > 0 {
		if s, ok := to.(runtime.Skipper); ok {
			s.Skip(gap)
		}
		*have = offset
	}
}

// awaitReconnect waits until init, the container's PID 1, reconnects. It gives up when the container has no more
// processes, or when the container's lease is about to end. Renewals of the lease during the wait are ignored, because
// a disconnected init does not learn of them.
func (k *link) awaitReconnect(have, acked initwire.Position, broken error) (*initConn, error) {
	until := k.lease.end() - task.OuterFenceAhead
	for {
		if cause := context.Cause(k.life); cause != nil {
			return nil, cause
		}
		l, err := k.reconnect(have, acked, until)
		if err == nil {
			k.log.Info("reconnected to container", "container", k.procs.String(), "broke", broken)
			return l, nil
		}
		if errors.Is(err, errEnded) || errors.Is(err, errLapsed) {
			return nil, err
		}
		k.log.Warn("can't reconnect to container, retrying", "container", k.procs.String(), "err", err)
		if wait.Sleep(k.life, longestRedial) != nil {
			return nil, context.Cause(k.life)
		}
	}
}

func (k *link) reconnect(have, acked initwire.Position, until time.Duration) (*initConn, error) {
	listener, err := listenForInit(k.dir)
	if err != nil {
		return nil, errors.Join(err, k.lostCause(until))
	}
	defer listener.close()
	l, err := listener.acceptUnless(k.life, k.procs, wait.Backoff{First: firstRedial, Longest: longestRedial}, func(failed error) error {
		if err := k.lostCause(until); err != nil || errors.Is(failed, context.DeadlineExceeded) {
			return err
		}
		return failed
	})
	if err != nil {
		return nil, err
	}
	return l, k.resume(l, have, acked)
}

// awaitAdoptedInit waits until the PID 1 of a container reconnects after a restart of the agent. If the container has
// ended, awaitAdoptedInit records that in k.report and returns nil, nil.
func (k *link) awaitAdoptedInit(ctx context.Context) (*initConn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, adoptTimeout, fmt.Errorf("its init did not reconnect within %s", adoptTimeout))
	defer cancel()
	defer context.AfterFunc(k.life, cancel)()
	listener, err := listenForInit(k.dir)
	if err != nil {
		return nil, err
	}
	defer listener.close()
	l, err := listener.acceptUnless(ctx, k.procs, wait.Backoff{First: adoptCheck, Longest: time.Second}, func(error) error {
		if ctx.Err() == nil && errors.Is(k.lostCause(noLease), errEnded) {
			return errEnded
		}
		return context.Cause(ctx)
	})
	if !errors.Is(err, errEnded) {
		return l, err
	}
	k.report.lost, k.report.at = err, fence.Boottime()
	k.input.close()
	close(k.done)
	close(k.started)
	return nil, nil
}

// resume continues the communication with ecs-init on a new connection. The positions have and acked say how much of
// the program's output the agent has received and acknowledged. ecs-init resends everything after acked, so that no
// output is lost if the agent restarts.
func (k *link) resume(l *initConn, have, acked initwire.Position) error {
	if err := l.begin(k.life, acked); err != nil {
		l.close()
		return err
	}
	l.have = have
	k.conn.Store(l)
	l.renew(k.lease.end() - task.FenceAhead)
	if err := k.input.resume(l, l.hello.Stdin); err != nil {
		k.disconnect(l)
		return err
	}
	// If some output was lost, tell k.sink now. A gap is otherwise noticed only when more output arrives, which may
	// never happen. This must be the last step: if a later step failed, the next reconnect would report the same gap
	// again.
	skipLost(k.sink.Stdout, &l.have.Stdout, l.hello.Stdout)
	skipLost(k.sink.Stderr, &l.have.Stderr, l.hello.Stderr)
	return nil
}

// lostCause returns the reason why the container's PID 1 will never reconnect, or nil if it still may.
func (k *link) lostCause(until time.Duration) error {
	if cause := context.Cause(k.life); cause != nil {
		return cause
	}
	if k.procs.cgroup != "" && cgroup.Empty(k.procs.cgroup) {
		return errEnded
	}
	if k.procs.cgroup == "" {
		ctx, cancel := context.WithTimeout(k.life, stateTimeout)
		defer cancel()
		if state, err := k.procs.backend.State(ctx); err == nil && !state.Running {
			return errEnded
		}
	}
	if fence.Boottime() >= until {
		return errLapsed
	}
	return nil
}
