package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/client"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/task"
	"ecs/internal/task/signals"
)

const (
	killedCode = 128 + int(unix.SIGKILL)
	// signalCodes: exit codes above this can mean a signal.
	signalCodes = 128
	// eventsTimeout is how long the engine may take to report who sent a signal.
	eventsTimeout = 2 * time.Second
	// finalStateTimeout is how long the engine may take to notice that a container has
	// ended.
	finalStateTimeout = 2 * time.Second
	finalStatePause   = 20 * time.Millisecond
)

// exitOf returns how the program ended.
func (c *attempt) exitOf(ctx context.Context) (runtime.Exit, error) {
	switch {
	case c.report.failed != nil:
		return runtime.Exit{}, failedError(*c.report.failed, c.argv0, c.user, c.hadOOMKill())
	case c.report.exit != nil:
		return c.exitReported(ctx, *c.report.exit), nil
	}
	if errors.Is(c.report.lost, errEnded) || errors.Is(c.report.lost, errLapsed) {
		return c.exitUnreported(ctx)
	}
	return runtime.Exit{}, c.report.lost
}

// exitReported is the exit as reported by init. The engine is asked only about exit codes
// that a signal from outside may have caused.
func (c *attempt) exitReported(ctx context.Context, e initwire.Exit) runtime.Exit {
	exit := runtime.Exit{
		Code:     e.Code,
		RunLimit: e.Cause == initwire.CauseRunLimit,
		Lapsed:   e.Cause == initwire.CauseLease,
		Run:      max(0, e.Ended-e.Started),
		Output:   max(0, c.report.at-e.Ended),
	}
	if e.StartedAt != 0 { // else the program was ended before it started
		exit.StartedAt = time.Unix(0, int64(e.StartedAt))
	}
	if e.Signal != 0 {
		exit.Signal = signals.Name(unix.Signal(e.Signal))
	}
	switch {
	case e.Cause != initwire.CauseProgram, c.killedByUs() && e.Signal == int(unix.SIGKILL):
	case e.Code == killedCode && c.hadOOMKill():
		exit.OOMKilled, exit.Signal = true, "SIGKILL"
	case c.backend().endedWithEngine(ctx, e):
		exit.Interrupted = engineLost
	case e.Code > signalCodes && !c.sentByUs(e.Code-signalCodes):
		if sig, _ := c.backend().killedFromOutside(ctx, e.Code); sig != 0 {
			exit.Signal = signals.Name(sig)
			exit.Interrupted = killedBy(sig)
		}
	}
	exit.Repeatable = exit.Interrupted == "" // an interruption is not found by asking init
	return exit
}

func killedBy(sig unix.Signal) string {
	return fmt.Sprintf("the container was killed from outside ECS (%s)", signals.Name(sig))
}

// exitUnreported is the exit of a container that ended without a report of init. If
// nothing outside the container ended it, the program did.
func (c *attempt) exitUnreported(ctx context.Context) (runtime.Exit, error) {
	exit := runtime.Exit{Code: killedCode, Signal: "SIGKILL"}
	if s := c.report.started; s != nil {
		exit.StartedAt, exit.Run = time.Unix(0, int64(s.Unix)), max(0, c.report.at-s.Boottime)
	}
	switch {
	case c.killedByUs():
		return exit, nil
	case c.report.at >= c.lease()-task.FenceAhead:
		exit.Lapsed = true
		return exit, nil
	case errors.Is(c.report.lost, errLapsed):
		exit.Interrupted = errLapsed.Error()
		return exit, nil
	case c.report.used.OOMKills > 0:
		exit.OOMKilled = true
		return exit, nil
	}
	state, err := c.finalState(ctx)
	switch {
	case ctx.Err() != nil:
		return exit, ctx.Err()
	case errdefs.IsNotFound(err):
		exit.Interrupted = removed
	case err != nil:
		exit.Interrupted = engineLost
	case state.OOMKilled:
		exit.OOMKilled = true
	default:
		exit.Interrupted = c.interruptionOf(ctx)
		if !state.Running && state.ExitCode > 0 && state.ExitCode != killedCode {
			exit.Code, exit.Signal = state.ExitCode, ""
		}
	}
	return exit, nil
}

// interruptionOf says what ended the container from outside, or returns "" if nothing
// did.
func (c *attempt) interruptionOf(ctx context.Context) string {
	sig, err := c.backend().killedFromOutside(ctx, killedCode)
	switch {
	case sig != 0:
		return killedBy(sig)
	case err != nil:
		return engineLost
	case c.report.started == nil:
		return unreported // an earlier process of the agent may have ended it
	case c.otherEngine():
		return engineLost // the first engine ended its containers
	}
	return ""
}

// finalState returns the engine's state of the container, after waiting a short time for
// the engine to notice that it has ended.
func (c *attempt) finalState(ctx context.Context) (*container.State, error) {
	for deadline := time.Now().Add(finalStateTimeout); ; {
		state, err := c.backend().state(ctx)
		if err != nil || !state.Running || time.Now().After(deadline) || !sleep(ctx, finalStatePause) {
			return state, err
		}
	}
}

// killedFromOutside asks the engine whether a client had it send a signal that explains
// the exit code, and returns the signal, or 0. The engine keeps its last few hundred
// events, and a kill is among the last events of its container.
func (c viaEngine) killedFromOutside(ctx context.Context, code int) (sig unix.Signal, err error) {
	ctx, cancel := context.WithTimeout(ctx, eventsTimeout)
	defer cancel()
	// With an end in the past, the engine sends the events that it has and closes the
	// stream.
	now := time.Now()
	messages, errs := c.r.client.Events(ctx, events.ListOptions{
		Since: "1",
		Until: fmt.Sprintf("%d.%09d", now.Unix(), now.Nanosecond()),
		Filters: filters.NewArgs(filters.Arg("type", "container"),
			filters.Arg("container", c.id), filters.Arg("event", "kill")),
	})
	for {
		select {
		case m := <-messages:
			n, err := strconv.Atoi(m.Actor.Attributes["signal"])
			if err == nil && (code == signalCodes+n || code == killedCode) {
				sig = unix.Signal(n)
			}
		case err := <-errs:
			if errors.Is(err, io.EOF) {
				err = nil
			}
			return sig, err
		}
	}
}

// endedWithEngine reports whether the program may have ended because the engine did. An
// engine that stops ends its containers first, and one that starts ends those it finds,
// unless it runs with --live-restore. It does that with a signal through init, and the
// program may exit with any code. Without the engine, containers can't resolve names
// either, which may make a program fail. So only a program that succeeded without a
// signal ended by itself, and its exit need not wait for an answer of the engine.
func (c viaEngine) endedWithEngine(ctx context.Context, e initwire.Exit) bool {
	if !e.Passed && e.Code == 0 {
		return false
	}
	if c.r.engineAway(ctx) {
		return true
	}
	if !c.otherEngine() {
		return false
	}
	sig, err := c.killedFromOutside(ctx, killedCode)
	return sig != 0 || err != nil
}

// otherEngine reports whether the engine that started the container has ended since.
func (c *attempt) otherEngine() bool {
	select {
	case n := <-c.exits:
		c.exits <- n
		return n.err != nil
	default:
		return false
	}
}

// engineAway reports whether nothing listens at the engine's address. It needs no call to
// the engine.
func (r *Runtime) engineAway(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, eventsTimeout)
	defer cancel()
	conn, err := r.client.Dialer()(ctx)
	if err != nil {
		return ctx.Err() == nil || client.IsErrConnectionFailed(err)
	}
	conn.Close()
	return false
}
