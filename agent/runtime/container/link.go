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
	// firstReconnectPoll is the first interval at which the agent checks whether a container still has processes, while
	// it waits for ecs-init to reconnect.
	firstReconnectPoll = 5 * time.Millisecond
	// longestReconnectPoll is the longest interval between those checks. The interval starts at firstReconnectPoll and
	// grows. The agent also pauses for longestReconnectPoll after a failed reconnect.
	longestReconnectPoll = 100 * time.Millisecond
	// adoptTimeout is how long a restarted agent waits for the ecs-init of a running container to reconnect. ecs-init
	// tries to connect at least once a second.
	adoptTimeout = 10 * time.Second
	// firstAdoptPoll replaces firstReconnectPoll while a restarted agent adopts a container. This interval is longer,
	// because the agent may wait for a thousand containers at once.
	firstAdoptPoll = 250 * time.Millisecond
	// stateTimeout is the timeout for asking Docker Engine or the OCI runtime whether the container is running.
	stateTimeout = 10 * time.Second
)

var (
	errEnded  = errors.New("no process of the container is left")
	errLapsed = errors.New("the container's init did not reconnect before its lease ended")
)

// link handles the communication with ecs-init, and waits for ecs-init to reconnect if the connection breaks. It passes
// the program's output to a runtime.Sink, and the program's input to ecs-init. It also collects the reports of the
// program's start and exit.
type link struct {
	life  *Lifetime
	procs *processes
	lease *lease
	// dir is the container's directory on the host. It holds the socket to which ecs-init connects.
	dir string

	// The following fields belong to the task that the container runs. The method assign sets them.
	sink  runtime.Sink
	input *input
	log   *slog.Logger

	// conn is the current connection to ecs-init. It is nil while ecs-init is not connected.
	conn   atomic.Pointer[initConn]
	report initReport
	// started is closed when ecs-init reports that the program has started. If that report never comes, the channel is
	// closed anyway, just after link.done is closed.
	started chan struct{}
	// done is closed when ecs-init has reported how the program ended, or when the connection to ecs-init is lost for
	// good.
	done chan struct{}
}

// initReport holds what ecs-init has reported about the program. Only the goroutine that runs link.follow writes the
// fields. Other goroutines may read the field started once the channel link.started is closed, and all fields once
// link.done is closed.
type initReport struct {
	started *initwire.Started
	failed  *initwire.Failed
	exit    *initwire.Exit
	// at is the time (CLOCK_BOOTTIME) when the agent learned of the program's end or lost the connection to ecs-init.
	at time.Duration
	// lost is the reason why the agent stopped waiting for ecs-init to reconnect, or nil.
	lost error
	// usage is the container's resource usage at the time when the connection to ecs-init broke.
	usage task.Usage
	// sinkErr is the first error from storing the program's output.
	sinkErr error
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

// send sends a message to ecs-init. If the program has ended, send does nothing.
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

// follow reads the messages from ecs-init until ecs-init reports how the program ended. If the connection breaks,
// follow waits for ecs-init to reconnect. It gives up if the container has ended or its lease is about to expire. Only
// this goroutine writes the program's output to k.sink.
func (k *link) follow(l *initConn) {
	for {
		err := k.listen(l)
		if err == nil {
			break
		}
		k.report.at = fence.Boottime()
		// The usage is read now, because the engine soon removes the cgroup of a container that has ended.
		k.report.usage = k.procs.usage()
		k.disconnect(l)
		if l, err = k.awaitReconnect(l.received, l.acked, err); err != nil {
			k.report.lost = err
			break
		}
	}
	k.input.close()
	if k.report.sinkErr != nil {
		k.log.Warn("output sink failed", "container", k.procs.String(), "err", k.report.sinkErr)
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

// listen handles the messages that arrive on one connection. It returns nil when ecs-init has reported the program's
// end.
func (k *link) listen(l *initConn) error {
	unwatch := context.AfterFunc(k.life, func() { l.conn.SetReadDeadline(time.Unix(1, 0)) })
	defer unwatch()
	for {
		f, err := l.in.Next()
		if err != nil {
			return err
		}
		ended, err := k.handleFrame(l, f)
		if ended || err != nil {
			return err
		}
	}
}

// handleFrame handles one message from ecs-init. ended is true if the message says that the program has exited or has
// failed to start.
func (k *link) handleFrame(l *initConn, f initwire.Frame) (ended bool, err error) {
	switch f.Kind {
	case initwire.KindStdout:
		return false, k.writeOutput(l, f, k.sink.Stdout, &l.received.Stdout)
	case initwire.KindStderr:
		return false, k.writeOutput(l, f, k.sink.Stderr, &l.received.Stderr)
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

// writeOutput writes the data of frame f, a piece of the program's stdout or stderr, to the given writer. *received is
// the offset up to which that stream has already been written. Bytes before that offset are skipped, because ecs-init
// resends output after a reconnect.
func (k *link) writeOutput(l *initConn, f initwire.Frame, to io.Writer, received *int64) error {
	offset, data, err := f.Data()
	if err != nil {
		return err
	}
	skipLost(to, received, offset)
	if known := *received - offset; known < int64(len(data)) {
		if _, err := to.Write(data[known:]); err != nil && k.report.sinkErr == nil {
			// Despite the error, *received is advanced below, because the writer also counts the bytes of a failed
			// write. Otherwise the next call would report these bytes as lost, and the writer would count them twice.
			k.report.sinkErr = err
		}
		*received += int64(len(data)) - known
	}
	l.acknowledge()
	return nil
}

// skipLost handles a gap in a program's stdout or stderr. The stream has been written up to *received, and the
// available output continues at offset. If bytes are missing in between, skipLost tells the writer how many, and sets
// *received to offset.
//
// A gap arises if the agent loses output that it has already acknowledged, because ecs-init does not resend such
// output. For example, the agent may have failed to store the output before a restart, or the stored output may have
// been damaged.
func skipLost(to io.Writer, received *int64, offset int64) {
	if gap := offset - *received; gap > 0 {
		if s, ok := to.(runtime.Skipper); ok {
			s.Skip(gap)
		}
		*received = offset
	}
}

// awaitReconnect waits until ecs-init reconnects. It gives up when the container has no more processes, or when the
// container's lease is about to end. Renewals of the lease during the wait are ignored, because a disconnected ecs-init
// does not learn of them.
func (k *link) awaitReconnect(received, acked initwire.Position, broken error) (*initConn, error) {
	until := k.lease.end() - task.OuterFenceAhead
	for {
		if cause := context.Cause(k.life); cause != nil {
			return nil, cause
		}
		l, err := k.reconnect(received, acked, until)
		if err == nil {
			k.log.Info("reconnected to container", "container", k.procs.String(), "broke", broken)
			return l, nil
		}
		if errors.Is(err, errEnded) || errors.Is(err, errLapsed) {
			return nil, err
		}
		k.log.Warn("can't reconnect to container, retrying", "container", k.procs.String(), "err", err)
		if wait.Sleep(k.life, longestReconnectPoll) != nil {
			return nil, context.Cause(k.life)
		}
	}
}

func (k *link) reconnect(received, acked initwire.Position, until time.Duration) (*initConn, error) {
	listener, err := listenForInit(k.dir)
	if err != nil {
		return nil, errors.Join(err, k.reasonToGiveUp(until))
	}
	defer listener.close()
	l, err := listener.acceptUnless(k.life, k.procs,
		wait.Backoff{First: firstReconnectPoll, Longest: longestReconnectPoll}, func(failed error) error {
			if err := k.reasonToGiveUp(until); err != nil || errors.Is(failed, context.DeadlineExceeded) {
				return err
			}
			return failed
		})
	if err != nil {
		return nil, err
	}
	return l, k.resume(l, received, acked)
}

// awaitAdoptedInit waits until ecs-init reconnects after a restart of the agent. If the container has ended,
// awaitAdoptedInit records that in k.report and returns nil, nil.
func (k *link) awaitAdoptedInit(ctx context.Context) (*initConn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, adoptTimeout, fmt.Errorf("its init did not reconnect within %s", adoptTimeout))
	defer cancel()
	defer context.AfterFunc(k.life, cancel)()
	listener, err := listenForInit(k.dir)
	if err != nil {
		return nil, err
	}
	defer listener.close()
	l, err := listener.acceptUnless(ctx, k.procs,
		wait.Backoff{First: firstAdoptPoll, Longest: time.Second}, func(error) error {
			if ctx.Err() == nil && errors.Is(k.reasonToGiveUp(unlimitedLease), errEnded) {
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

// resume continues the communication with ecs-init on a new connection. The last two parameters are offsets in the
// program's output: how much the agent has received, and how much of that it has acknowledged to ecs-init. ecs-init
// resends all output that was not acknowledged, so that none is lost if the agent restarts.
func (k *link) resume(l *initConn, received, acked initwire.Position) error {
	if err := l.begin(k.life, acked); err != nil {
		l.close()
		return err
	}
	l.received = received
	k.conn.Store(l)
	l.renew(k.lease.end() - task.FenceAhead)
	if err := k.input.resume(l, l.hello.Stdin); err != nil {
		k.disconnect(l)
		return err
	}
	// ecs-init's Hello says at which offset it continues the output. If the agent has fewer bytes than that, the bytes
	// in between are lost. Report the loss to k.sink now, because the program may never write more output that would
	// reveal it.
	//
	// This must be the last step of resume. If a later step failed, the next reconnect would report the same loss
	// again.
	skipLost(k.sink.Stdout, &l.received.Stdout, l.hello.Stdout)
	skipLost(k.sink.Stderr, &l.received.Stderr, l.hello.Stderr)
	return nil
}

// reasonToGiveUp returns an error if the agent should stop waiting for ecs-init to reconnect, and otherwise nil. The
// parameter until is the deadline for that wait, on the clock CLOCK_BOOTTIME.
func (k *link) reasonToGiveUp(until time.Duration) error {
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
