package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/cgroup"
	"ecs/internal/task"
)

const (
	// firstRedial and longestRedial are the shortest and longest wait for a connection
	// before it is checked whether the container's processes still exist.
	firstRedial   = 5 * time.Millisecond
	longestRedial = 100 * time.Millisecond
)

var (
	errEnded  = errors.New("no process of the container is left")
	errLapsed = errors.New("the container's init did not reconnect before its lease ended")
)

// follow reads init's messages, over any number of connections, until init has reported
// how the program ended, or can't any more. Only follow writes to the sink.
func (c *attempt) follow(l *initConn) {
	for {
		err := c.listen(l)
		if err == nil {
			break
		}
		c.report.at = boottime()
		c.report.used = c.usage() // the engine removes the cgroup soon
		c.setConnection(nil)
		l.close()
		if l, err = c.awaitReconnect(l.have, l.acked, err); err != nil {
			c.report.lost = err
			break
		}
	}
	c.input.close()
	if c.report.sink != nil {
		c.log.Warn("output sink failed", "container", short(c.id), "err", c.report.sink)
	}
	close(c.done)
	if c.report.started == nil {
		close(c.started) // after done, so that Start sees the reason
	}
	if l != nil {
		<-c.life.Done()
		c.setConnection(nil)
		l.close()
	}
}

// listen handles the messages of one connection. It returns nil when init has reported
// the program's end.
func (c *attempt) listen(l *initConn) error {
	unwatch := context.AfterFunc(c.life, func() { l.conn.SetReadDeadline(time.Unix(1, 0)) })
	defer unwatch()
	for {
		f, err := l.in.Next()
		if err != nil {
			return err
		}
		over, err := c.handleFrame(l, f)
		if over || err != nil {
			return err
		}
	}
}

// handleFrame handles one message; over reports whether it was the last.
func (c *attempt) handleFrame(l *initConn, f initwire.Frame) (over bool, err error) {
	switch f.Kind {
	case initwire.KindStdout:
		return false, c.writeOutput(l, f, c.sink.Stdout, &l.have.Stdout)
	case initwire.KindStderr:
		return false, c.writeOutput(l, f, c.sink.Stderr, &l.have.Stderr)
	}
	m, err := f.Message()
	if err != nil {
		return false, err
	}
	switch m := m.(type) {
	case initwire.Started:
		if c.report.started == nil {
			m.Boottime += l.behind
			c.report.started = &m
			close(c.started)
		}
	case initwire.StdinTaken:
		c.input.taken(m)
	case initwire.Failed:
		c.report.failed, c.report.at = &m, boottime()
		return true, nil
	case initwire.Exit:
		m.Started, m.Ended = m.Started+l.behind, m.Ended+l.behind
		c.report.exit, c.report.at = &m, boottime()
		return true, nil
	default:
		return false, fmt.Errorf("unexpected message of kind %d from init", f.Kind)
	}
	return false, nil
}

// writeOutput writes the part of the data that the sink does not have yet.
func (c *attempt) writeOutput(l *initConn, f initwire.Frame, to io.Writer, have *int64) error {
	offset, data, err := f.Data()
	if err != nil {
		return err
	}
	if gap := offset - *have; gap > 0 {
		// An earlier process acknowledged these bytes but could not store them.
		if s, ok := to.(runtime.Skipper); ok {
			s.Skip(gap)
		}
		*have = offset
	}
	if known := *have - offset; known < int64(len(data)) {
		if _, err := to.Write(data[known:]); err != nil && c.report.sink == nil {
			c.report.sink = err // the sink has counted them anyway
		}
		*have += int64(len(data)) - known
	}
	l.acknowledge()
	return nil
}

// awaitReconnect waits until init reconnects, as long as the container has processes and
// the lease lasts. That is the lease as of now: init does not learn of later renewals.
func (c *attempt) awaitReconnect(have, acked initwire.Position, broken error) (*initConn, error) {
	until := c.lease() - task.OuterFenceAhead
	for {
		if cause := context.Cause(c.life); cause != nil {
			return nil, cause
		}
		l, err := c.reconnect(have, acked, until)
		if err == nil {
			c.log.Info("reconnected to container", "container", short(c.id), "broke", broken)
			return l, nil
		}
		if errors.Is(err, errEnded) || errors.Is(err, errLapsed) {
			return nil, err
		}
		c.log.Warn("can't reconnect to container, retrying", "container", short(c.id), "err", err)
		if !sleep(c.life, longestRedial) {
			return nil, context.Cause(c.life)
		}
	}
}

func (c *attempt) reconnect(have, acked initwire.Position, until time.Duration) (*initConn, error) {
	d, err := c.dir.listen()
	if err != nil {
		return nil, errors.Join(err, c.lostCause(until))
	}
	defer d.close()
	for timeout := firstRedial; ; timeout = min(2*timeout, longestRedial) {
		ctx, cancel := context.WithTimeout(c.life, timeout)
		l, _, err := d.accept(ctx, c)
		cancel()
		if err == nil {
			return l, c.resumeConnection(l, have, acked)
		}
		if err := c.lostCause(until); err != nil {
			return nil, err
		}
		if !errors.Is(err, context.DeadlineExceeded) {
			return nil, err
		}
		if err := d.l.SetDeadline(time.Time{}); err != nil {
			return nil, err
		}
	}
}

// resumeConnection continues on a new connection. Init keeps everything that is not
// acknowledged and sends it again, as a later process may need it.
func (c *attempt) resumeConnection(l *initConn, have, acked initwire.Position) error {
	if err := l.begin(c.life, acked); err != nil {
		l.close()
		return err
	}
	l.have = have
	c.setConnection(l)
	l.renew(c.lease() - task.FenceAhead)
	if err := c.input.resume(l, l.hello.Stdin); err != nil {
		c.setConnection(nil)
		l.close()
		return err
	}
	return nil
}

// lostCause says why init will not reconnect, or returns nil if it still may.
func (c *attempt) lostCause(until time.Duration) error {
	if cause := context.Cause(c.life); cause != nil {
		return cause
	}
	if c.cgroup != "" && cgroup.Empty(c.cgroup) {
		return errEnded
	}
	if c.cgroup == "" {
		ctx, cancel := context.WithTimeout(c.life, shortCall)
		defer cancel()
		if state, err := c.backend().state(ctx); err == nil && !state.Running {
			return errEnded
		}
	}
	if boottime() >= until {
		return errLapsed
	}
	return nil
}
