package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/cgroup"
	"ecs/internal/task"
	"ecs/internal/task/signals"
	"ecs/internal/wait"
)

const (
	// SignalCodes plus a signal's number is the exit code of a process that the signal has ended.
	SignalCodes = 128
	// KilledCode is the exit code after SIGKILL.
	KilledCode = SignalCodes + int(unix.SIGKILL)
	// A frozen init can't report that its container was paused, so Wait checks that every
	// pauseCheckInterval. Only pauseChecks positive results in a row count, because a kill
	// freezes the container too.
	pauseCheckInterval = time.Second
	pauseChecks        = 4
	// A node may have a thousand idle tasks, so those are checked less often until a result is positive.
	idlePauseCheckInterval = 20 * time.Second
	// finalStateTimeout is how long the backend may take to notice that a container has ended.
	finalStateTimeout = 2 * time.Second
	finalStatePause   = 20 * time.Millisecond
)

// Reasons for an interruption.
const (
	engineLost = "the engine went away while the program ran"
	removed    = "the container was removed from outside ECS"
	paused     = "the container was paused from outside ECS"
	unreported = "the program ended while the agent was not running, and how is unknown"
)

// Wait implements runtime.Container.
func (c *container) Wait(ctx context.Context) (runtime.Exit, error) {
	lost, err := c.await(ctx)
	if err != nil {
		return runtime.Exit{}, fmt.Errorf("wait for container %s: %w", c.procs, err)
	}
	exit, err := c.judge.exitOf(ctx)
	if err != nil {
		return exit, fmt.Errorf("wait for container %s: %w", c.procs, err)
	}
	c.hosts.drain()
	exit.Interrupted = cmp.Or(lost, exit.Interrupted)
	exit.Shortage = c.shortageOf(exit)
	exit.User, exit.Usage, exit.ArgsDropped = c.judge.user, c.procs.usage(), c.judge.dropsArgs
	if exit.Usage == (task.Usage{}) { // init has ended too, and its cgroup is gone
		exit.Usage = c.link.report.usage
	}
	return exit, nil
}

// await waits until no process of the program is left. lost is the reason if the
// container had to be ended because it was paused.
func (c *container) await(ctx context.Context) (lost string, err error) {
	usual := pauseCheckInterval
	if c.isSandbox {
		usual = idlePauseCheckInterval
	}
	look := time.NewTimer(usual)
	defer look.Stop()
	for times := 0; ; {
		select {
		case <-c.link.done:
			if errors.Is(c.link.report.lost, errLapsed) {
				return "", c.killContainer(ctx)
			}
			return lost, nil
		case <-look.C:
			if times++; c.pause.current() == nil && cgroup.Frozen(c.procs.cgroup) {
				look.Reset(pauseCheckInterval)
			} else {
				times = 0
				look.Reset(usual)
			}
			if times >= pauseChecks {
				lost = paused
				if err := c.killContainer(ctx); err != nil {
					return "", err
				}
			}
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
}

// exitJudge finds out how the program of a container has ended. It compares the report of init with
// what the backend has seen, and with what the agent itself has done to the container.
type exitJudge struct {
	backend     Backend
	procs       *processes
	lease       *lease
	link        *link
	stopped     <-chan struct{} // see container
	argv0, user string          // of the program; empty after an adoption
	dropsArgs   bool            // see dropsArguments; false after an adoption

	signals atomic.Uint64 // those that the agent has sent, as a bit mask
	ended   chan struct{} // closed when Backend.Wait has returned and end is set
	end     Ended
}

// watch waits until the backend reports the container's end. As long as init reports, nothing
// depends on it.
func (j *exitJudge) watch(life context.Context) {
	j.end.Code, j.end.Err = j.backend.Wait(life)
	close(j.ended)
}

func (j *exitJudge) sentByUs(signal int) bool {
	return signal > 0 && signal <= 64 && j.signals.Load()&(1<<(signal-1)) != 0
}

// exitOf returns how the program ended.
func (j *exitJudge) exitOf(ctx context.Context) (runtime.Exit, error) {
	switch {
	case j.link.report.failed != nil:
		return runtime.Exit{}, failedError(*j.link.report.failed, j.argv0, j.user, j.procs.hadOOMKill())
	case j.link.report.exit != nil:
		return j.exitReported(ctx, *j.link.report.exit), nil
	}
	if errors.Is(j.link.report.lost, errEnded) || errors.Is(j.link.report.lost, errLapsed) {
		return j.exitUnreported(ctx)
	}
	return runtime.Exit{}, j.link.report.lost
}

// exitReported is the exit as reported by init. The backend is asked only about exit codes
// that a signal from outside may have caused.
func (j *exitJudge) exitReported(ctx context.Context, e initwire.Exit) runtime.Exit {
	exit := runtime.Exit{
		Code:         e.Code,
		RunLimit:     e.Cause == initwire.CauseRunLimit,
		LeaseExpired: e.Cause == initwire.CauseLease,
		Run:          max(0, e.Ended-e.Started),
		Output:       max(0, j.link.report.at-e.Ended),
	}
	if e.StartedAt != 0 { // else the program was ended before it started
		exit.StartedAt = time.Unix(0, int64(e.StartedAt))
	}
	if e.Signal != 0 {
		exit.Signal = signals.Name(unix.Signal(e.Signal))
	}
	switch {
	case e.Cause != initwire.CauseProgram, wait.IsClosed(j.stopped) && e.Signal == int(unix.SIGKILL):
	case e.Code == KilledCode && j.procs.hadOOMKill():
		exit.OOMKilled, exit.Signal = true, "SIGKILL"
	case j.backend.EndedWithEngine(ctx, e):
		exit.Interrupted = engineLost
	case e.Code > SignalCodes && !j.sentByUs(e.Code-SignalCodes):
		if sig, _ := j.backend.KilledFromOutside(ctx, e.Code, Reported{Start: true, Exit: true}); sig != 0 {
			exit.Signal = signals.Name(sig)
			exit.Interrupted = killedBy(sig)
		}
	}
	exit.Repeatable = exit.Interrupted == "" // init does not know of an interruption, so it could not repeat it
	return exit
}

func killedBy(sig unix.Signal) string {
	return fmt.Sprintf("the container was killed from outside ECS (%s)", signals.Name(sig))
}

// exitUnreported is the exit of a container that ended without a report of init. If
// nothing outside the container ended it, the program did.
func (j *exitJudge) exitUnreported(ctx context.Context) (runtime.Exit, error) {
	exit := runtime.Exit{Code: KilledCode, Signal: "SIGKILL"}
	if s := j.link.report.started; s != nil {
		exit.StartedAt, exit.Run = time.Unix(0, int64(s.Unix)), max(0, j.link.report.at-s.Boottime)
	}
	switch {
	case wait.IsClosed(j.stopped):
		return exit, nil
	case j.link.report.at >= j.lease.end()-task.FenceAhead:
		exit.LeaseExpired = true
		return exit, nil
	case errors.Is(j.link.report.lost, errLapsed):
		exit.Interrupted = errLapsed.Error()
		return exit, nil
	case j.link.report.usage.OOMKills > 0:
		exit.OOMKilled = true
		return exit, nil
	}
	state, err := j.finalState(ctx)
	switch {
	case ctx.Err() != nil:
		return exit, ctx.Err()
	case errors.Is(err, ErrNotFound):
		exit.Interrupted = removed
	case err != nil:
		exit.Interrupted = engineLost
	case state.OOMKilled:
		exit.OOMKilled = true
	default:
		exit.Interrupted = j.interruptionOf(ctx)
		if !state.Running && state.ExitCode > 0 && state.ExitCode != KilledCode {
			exit.Code, exit.Signal = state.ExitCode, ""
		}
	}
	return exit, nil
}

// interruptionOf says what ended the container from outside, or returns "" if nothing
// did.
func (j *exitJudge) interruptionOf(ctx context.Context) string {
	sig, err := j.backend.KilledFromOutside(ctx, KilledCode, Reported{Start: j.link.report.started != nil})
	switch {
	case sig != 0:
		return killedBy(sig)
	case err != nil:
		return engineLost
	case j.link.report.started == nil:
		return unreported // an earlier process of the agent may have ended it
	case wait.IsClosed(j.ended) && j.end.Err != nil:
		return engineLost // the engine was restarted, and has ended its containers
	}
	return ""
}

// finalState returns the container's state, after waiting a short time for the backend
// to notice that it has ended.
func (j *exitJudge) finalState(ctx context.Context) (State, error) {
	for deadline := time.Now().Add(finalStateTimeout); ; {
		state, err := j.backend.State(ctx)
		if err != nil || !state.Running || time.Now().After(deadline) || wait.Sleep(ctx, finalStatePause) != nil {
			return state, err
		}
	}
}
