package runner

import (
	"errors"
	"fmt"
	"strings"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

// These errors mean that an attempt has exceeded its task's pull timeout or run timeout.
var (
	errPullTime = errors.New("the image was not available in time")
	errRunTime  = errors.New("the program exceeded its run timeout")
)

// Stopped is an error that says why an attempt was told to stop, and which outcome to report. The outcome task.Exited
// has a special meaning here: the program is killed because it uses too much disk space.
type Stopped struct {
	Outcome task.Outcome
	Reason  string
	// ForDisk is true if the agent itself stops the attempt because of its disk use. The program then gets no stop
	// signal, so any exit other than a kill is its own.
	ForDisk bool
}

// Error implements error.
func (s *Stopped) Error() string { return s.Reason }

// isForDisk reports whether an attempt was stopped because of its disk use.
func isForDisk(err error) bool {
	stop, ok := errors.AsType[*Stopped](err)
	return ok && stop.ForDisk
}

// sigkilled is the exit code of a program that SIGKILL ended.
const sigkilled = 137

// resultOf builds an attempt's result from the program's exit status and from the error, if any, that ended the
// attempt.
func resultOf(exit runtime.Exit, err error) *task.Result {
	if u, ok := errors.AsType[notStartedError](err); ok {
		result := resultOf(exit, u.error)
		result.Blame = u.blame
		return result
	}
	var stop *Stopped
	var failure *runtime.Failure
	switch {
	case err == nil:
		return resultOfExit(exit)
	case isForDisk(err) && stopExitCode(exit) != nil:
		return resultOfExit(exit) // The program ended by itself before it could be killed.
	case errors.As(err, &stop) && stop.Outcome == task.Exited:
		return &task.Result{Outcome: task.Exited, HasExit: true, ExitCode: sigkilled, Signal: "SIGKILL", Exceeded: task.ExceededDisk, Reason: stop.Reason}
	case errors.As(err, &stop):
		return &task.Result{Outcome: stop.Outcome, Reason: stop.Reason, StopExitCode: stopExitCode(exit)}
	case errors.Is(err, errPullTime):
		return &task.Result{Outcome: task.PullTimedOut, Reason: errPullTime.Error()}
	case errors.Is(err, errRunTime):
		return &task.Result{Outcome: task.TimedOut, Reason: errRunTime.Error()}
	case errors.As(err, &failure):
		reason := failure.Reason
		if reason == "" && failure.Err != nil {
			reason = failure.Err.Error()
		}
		return &task.Result{Outcome: failure.Outcome, Reason: runtime.Reason(reason)}
	}
	return &task.Result{Outcome: task.Interrupted, Reason: runtime.Reason(err.Error())}
}

func resultOfExit(exit runtime.Exit) *task.Result {
	switch {
	case exit.RunLimit:
		return &task.Result{Outcome: task.TimedOut, Reason: errRunTime.Error(), StopExitCode: stopExitCode(exit)}
	case exit.Code == sigkilled && strings.HasPrefix(exit.Shortage, task.ShortOfMemory):
		return &task.Result{Outcome: task.OOMKilled, HasExit: true, ExitCode: sigkilled, Signal: "SIGKILL", Reason: exit.Shortage}
	case exit.OOMKilled && (exit.Code == sigkilled || exit.Signal == "SIGKILL"):
		return &task.Result{Outcome: task.OOMKilled, HasExit: true, ExitCode: sigkilled, Signal: "SIGKILL",
			Reason: "the program needed more memory than its limit"}
	case exit.Interrupted != "":
		return &task.Result{Outcome: task.Interrupted, Reason: runtime.Reason(exit.Interrupted)}
	}
	result := &task.Result{Outcome: task.Exited, HasExit: true, ExitCode: exit.Code, Signal: exit.Signal, Reason: exit.Shortage}
	if exit.Usage.OOMKills > 0 && exit.Shortage == "" {
		// The kernel killed one of the container's processes, but the program went on and exited by itself. The leader
		// decides whether the task has failed.
		result.Reason = task.OOMKillReason
	}
	return result
}

// stopExitCode returns the exit code of a program that was told to stop and then exited by itself. It returns nil if
// the program never started, was killed or was interrupted.
func stopExitCode(exit runtime.Exit) *int {
	if exit.StartedAt.IsZero() || exit.Signal == "SIGKILL" || exit.Interrupted != "" || exit.LeaseExpired {
		return nil
	}
	return &exit.Code
}

// describeLimit appends the length of the exceeded timeout to result.Reason, if the image pull or the program has timed
// out.
func describeLimit(result *task.Result, limits task.Timeouts) {
	switch result.Outcome {
	case task.PullTimedOut:
		result.Reason = fmt.Sprintf("%s: the limit is %s", result.Reason, limits.Pull)
	case task.TimedOut:
		result.Reason = fmt.Sprintf("%s of %s", result.Reason, limits.Run)
	}
}
