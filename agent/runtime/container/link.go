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
	// While a link waits for init to reconnect, it checks whether the container still has processes. The interval
	// between the checks grows from firstRedial to longestRedial.
	firstRedial   = 5 * time.Millisecond
	longestRedial = 100 * time.Millisecond
	// adoptTimeout is how long the init of an adopted container may take to reconnect. Init tries to connect at least
	// once a second.
	adoptTimeout = 10 * time.Second
	// adoptCheck replaces firstRedial during an adoption. It is longer, because an agent may adopt a thousand
	// containers at once.
	adoptCheck = 250 * time.Millisecond
	// stateTimeout is how long the backend may take to say whether the container runs.
	stateTimeout = 10 * time.Second
)

var (
	errEnded  = errors.New("no process of the container is left")
	errLapsed = errors.New("the container's init did not reconnect before its lease ended")
)

// link is the conversation with one container's init, over any number of connections. It passes
// output to the sink and input to init, and collects what init reports.
type link struct {
	life  *Lifetime
	procs *processes
	lease *lease
	dir   string // dir is the container's directory, which contains the socket for init.

	// The method assign sets the following fields.
	sink  runtime.Sink
	input *input
	log   *slog.Logger

	// conn is nil while init is not connected.
	conn   atomic.Pointer[initConn]
	report initReport
	// started is closed when init reports the program's start. If init never reports a start, started is closed right
	// after done.
	started chan struct{}
	// done is closed when init has reported everything, or can no longer report anything.
	done chan struct{}
}

// initReport holds what init has reported. The method follow writes each field once, before it closes link.started or
// link.done.
type initReport struct {
	started *initwire.Started
	failed  *initwire.Failed
	exit    *initwire.Exit
	at      time.Duration // at is the time when the agent learned of the exit or lost init.
	lost    error         // lost is the reason why init will report nothing more, or nil.
	used    task.Usage    // used is the container's resource usage at the time when init was lost.
	sink    error         // sink is the first error that a write to the sink returned.
}

func newLink(life *Lifetime, procs *processes, lease *lease, dir string) *link {
	return &link{life: life, procs: procs, lease: lease, dir: dir, started: make(chan struct{}), done: make(chan struct{})}
}

// assign connects the program's streams to an attempt.
func (k *link) assign(o runtime.StartRequest, log *slog.Logger) {
	k.sink, k.input, k.log = o.Output, newInput(o.Spec.OpenStdin, int64(len(o.Spec.Stdin))), log
}

// disconnect closes a connection and stops using it.
func (k *link) disconnect(l *initConn) {
	k.input.attach(nil)
	k.conn.Store(nil)
	l.close()
}

// send sends a message to init. If the program has ended, it does nothing.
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

// follow reads init's messages until init has reported how the program ended, or until init is lost. Only follow writes
// to the sink.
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
		// started is closed after done, so that Start can see why the program did not start.
		close(k.started)
	}
	if l != nil {
		<-k.life.Done()
		k.disconnect(l)
	}
}

// listen handles the messages of one connection. It returns nil when init has reported
// the program's end.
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

// handleFrame handles one message from init. over is true if the message was init's final report.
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

// writeOutput writes the part of the data that the sink does not have yet.
func (k *link) writeOutput(l *initConn, f initwire.Frame, to io.Writer, have *int64) error {
	offset, data, err := f.Data()
	if err != nil {
		return err
	}
	skipLost(to, have, offset)
	if known := *have - offset; known < int64(len(data)) {
		if _, err := to.Write(data[known:]); err != nil && k.report.sink == nil {
			// The offset still advances, because the sink counts the bytes even if the write fails.
			k.report.sink = err
		}
		*have += int64(len(data)) - known
	}
	l.acknowledge()
	return nil
}

// skipLost tells the sink how many bytes it is missing before offset, and advances *have to offset. Bytes are missing
// if an earlier agent process acknowledged them but could not store them, or if the stored bytes were damaged.
func skipLost(to io.Writer, have *int64, offset int64) {
	if gap := offset - *have; gap > 0 {
		if s, ok := to.(runtime.Skipper); ok {
			s.Skip(gap)
		}
		*have = offset
	}
}

// awaitReconnect waits until init reconnects. It gives up when the container has no more processes or the lease ends.
// Renewals during the wait don't count, because a disconnected init does not learn of them.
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

// awaitAdoptedInit waits until the init of an adopted container connects. If the container
// has ended, it completes the report and returns neither a connection nor an error.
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

// resume continues the conversation on a new connection. Init resends all unacknowledged output, which it keeps because
// a later agent process may need it.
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
	// Lost output is reported now, because the program may write nothing more that would reveal the gap. This step
	// comes last: after an error, the next try starts from the same position and would count the gap again.
	skipLost(k.sink.Stdout, &l.have.Stdout, l.hello.Stdout)
	skipLost(k.sink.Stderr, &l.have.Stderr, l.hello.Stderr)
	return nil
}

// lostCause returns the reason why init will not reconnect, or nil if init may still reconnect.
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
