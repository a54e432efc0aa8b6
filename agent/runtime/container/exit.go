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
	// SignalCodes is the base of the exit codes for signals. A process that is ended by signal N has the exit code
	// 128+N.
	SignalCodes = 128
	// KilledCode is the exit code after SIGKILL.
	KilledCode = SignalCodes + int(unix.SIGKILL)
	// pauseCheckInterval is how often Wait checks whether something outside ECS, such as `docker pause`, has frozen the
	// container. ecs-init can't report that, because it is frozen too. The container counts as paused only if it is
	// frozen in pauseChecks checks in a row, because killing a container also freezes it briefly.
	pauseCheckInterval = time.Second
	pauseChecks        = 4
	// idlePauseCheckInterval is how often Wait checks whether a sandbox is frozen. The interval is long, because a node
	// may have a thousand sandboxes. After a check has found the sandbox frozen, the next check follows after only
	// pauseCheckInterval.
	idlePauseCheckInterval = 20 * time.Second
	// finalStateTimeout is how long the backend may take to notice that a container has ended.
	finalStateTimeout = 2 * time.Second
	finalStatePause   = 20 * time.Millisecond
)

// These are values for runtime.Exit.Interrupted. Each one explains what happened to a container that the agent did not
// stop itself.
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
	if exit.Interrupted == "" && !c.isSandbox {
		if name := c.emptiedDataset(ctx); name != "" {
			exit.Interrupted = "the data set " + name + " was deleted while the program ran"
		}
	}
	exit.Shortage = c.shortageOf(exit)
	exit.User, exit.Usage, exit.ArgsDropped = c.judge.user, c.procs.usage(), c.judge.dropsArgs
	// The usage is empty if ecs-init has ended too, because the container's cgroup is then gone. Fall back to the usage
	// that was read when the connection to ecs-init broke.
	if exit.Usage == (task.Usage{}) {
		exit.Usage = c.link.report.usage
	}
	return exit, nil
}

// await waits until no process of the program is left. If something outside ECS pauses the container, await kills the
// container. Its first result is then a message that says why the program was interrupted, and is empty otherwise.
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

// exitJudge finds out how the program of a container has ended. It compares three things: what ecs-init has reported,
// what the engine or OCI runtime has seen, and what the agent itself has done to the container.
type exitJudge struct {
	backend Backend
	procs   *processes
	lease   *lease
	link    *link
	stopped <-chan struct{} // stopped is closed when the agent kills or removes the container.
	// argv0 and user are the program's name and user. They are empty if the container was started before the agent
	// restarted.
	argv0, user string
	// dropsArgs is true if the image's ENTRYPOINT does not pass on the task's command, as with `sh -c "server"`. It is
	// always false if the agent has taken over the container after a restart.
	dropsArgs bool

	signals atomic.Uint64 // signals has bit n-1 set if the agent has sent signal n to the program.
	ended   chan struct{} // ended is closed once the result of Backend.Wait is stored in j.end.
	end     Ended
}

// watch waits until the backend reports that the container has ended, and stores the result in j.end. If ecs-init
// reports the program's exit itself, exitOf does not need this result.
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

// exitReported converts ecs-init's report of the program's exit into a runtime.Exit.
//
// An exit code above 128 suggests that a signal ended the program, such as 137 for SIGKILL. If the agent did not send
// that signal, exitReported checks whether it came from outside the container, for example from "docker kill". If so,
// the exit is marked as interrupted.
func (j *exitJudge) exitReported(ctx context.Context, e initwire.Exit) runtime.Exit {
	exit := runtime.Exit{
		Code:         e.Code,
		RunLimit:     e.Cause == initwire.CauseRunLimit,
		LeaseExpired: e.Cause == initwire.CauseLease,
		Run:          max(0, e.Ended-e.Started),
		Output:       max(0, j.link.report.at-e.Ended),
	}
	if e.StartedAt != 0 { // StartedAt is 0 if the program was ended before it started.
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
	// Repeatable promises that a restarted agent would get the same exit. That agent would read ecs-init's report
	// again, but the report does not mention interruptions. So an interrupted exit might look different after a
	// restart.
	exit.Repeatable = exit.Interrupted == ""
	return exit
}

func killedBy(sig unix.Signal) string {
	return fmt.Sprintf("the container was killed from outside ECS (%s)", signals.Name(sig))
}

// exitUnreported determines how a program ended if ecs-init died without reporting the exit status. It looks for a
// cause, such as an expired lease, lack of memory or a kill from outside. If it finds none, it assumes that the program
// brought down its own container.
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
		// This agent process has seen no report of the program's start, so the agent has restarted since. It may have
		// ended the program before that restart.
		return unreported
	case wait.IsClosed(j.ended) && j.end.Err != nil:
		return engineLost // the engine was restarted, and has ended its containers
	}
	return ""
}

// finalState returns the container's state. The backend may be slow to notice that a container has ended, so finalState
// polls for up to finalStateTimeout while the backend still reports the container as running.
func (j *exitJudge) finalState(ctx context.Context) (State, error) {
	for deadline := time.Now().Add(finalStateTimeout); ; {
		state, err := j.backend.State(ctx)
		if err != nil || !state.Running || time.Now().After(deadline) || wait.Sleep(ctx, finalStatePause) != nil {
			return state, err
		}
	}
}
