package docker

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/task"
)

// The engine's status codes don't show whose fault an error is (an unknown user is a
// 500). So errors are classified by the call that failed and by their text. An error that
// no rule matches is the engine's fault: those are retried, errors of the task are not.

// isRefusal reports whether the engine received the call and refused it. After any other
// error it is unknown whether the engine did what it was asked.
func isRefusal(err error) bool {
	for _, is := range []func(error) bool{errdefs.IsNotFound, errdefs.IsInvalidArgument, errdefs.IsConflict,
		errdefs.IsInternal, errdefs.IsUnauthorized, errdefs.IsPermissionDenied, errdefs.IsFailedPrecondition,
		errdefs.IsNotImplemented, errdefs.IsUnavailable, errdefs.IsResourceExhausted} {
		if is(err) {
			return true
		}
	}
	return false
}

// engineText returns the engine's message without the prefixes and suffixes of its
// layers.
func engineText(err error) string {
	s := err.Error()
	for _, before := range []string{"Error response from daemon: ", "unable to start container process: ",
		"starting container process caused: ", "error during container init: "} {
		if i := strings.LastIndex(s, before); i >= 0 {
			s = s[i+len(before):]
		}
	}
	// containerd appends its code, and the engine a guess about mounts, which does not
	// apply to tasks.
	s, _, _ = strings.Cut(s, ": unknown: Are you trying")
	return strings.TrimSpace(strings.TrimSuffix(s, ": unknown"))
}

func startFailed(reason string, err error) *runtime.Failure {
	return &runtime.Failure{Outcome: task.StartFailed, Reason: runtime.Reason(reason), Err: err}
}

func imageVanished() *runtime.Failure {
	return &runtime.Failure{Outcome: task.ImageNotFound, Reason: "the image was removed from the engine before it could be run", Err: runtime.ErrNoImage}
}

// networkMissing matches the engine's message for a container whose network does not
// exist.
var networkMissing = regexp.MustCompile(`network \S+ not found`)

// networkGone reports whether a call was refused because the container's network does not
// exist.
func networkGone(err error) bool {
	return err != nil && errdefs.IsNotFound(err) && networkMissing.MatchString(err.Error())
}

// createError classifies a refused create.
func createError(err error) error {
	text := engineText(err)
	switch {
	case errdefs.IsNotFound(err) && strings.Contains(text, "No such image"):
		return imageVanished()
	case errdefs.IsInvalidArgument(err):
		return startFailed(text, nil)
	case callersFault(text):
		return startFailed(text, nil)
	}
	return err
}

// startError classifies a refused start. The engine executes ecs-init, so a failure to do
// so is never the task's fault. But the image may have files where the engine has to
// mount something, or the engine may not have as much as the task's ulimits allow.
func startError(err error, ulimits bool) error {
	text := engineText(err)
	if callersFault(text) {
		return startFailed(text, nil)
	}
	if m := rlimitRefused.FindStringSubmatch(text); ulimits && m != nil {
		number, _ := strconv.Atoi(m[1]) // it has digits only
		return startFailed(tooHigh(initwire.RlimitName(number)), nil)
	}
	return err
}

// rlimitRefused matches the OCI runtime's message for a limit that the kernel refused.
var rlimitRefused = regexp.MustCompile(`setting rlimit type (\d+): operation not permitted`)

func tooHigh(limit string) string {
	return fmt.Sprintf("the ulimit %s is higher than the engine of this node allows", limit)
}

// failedError says why init could not execute the program. starved: the kernel has killed
// a process of the container because it was out of memory.
func failedError(f initwire.Failed, program, user string, starved bool) error {
	errno := unix.Errno(f.Errno)
	if program == "" {
		return startFailed(f.Text, nil)
	}
	switch f.Reason {
	case initwire.NoCommand, initwire.NotExecutable:
		return startFailed(execReason(program, errno), nil)
	case initwire.BadUser:
		return startFailed(userReason(user, f.Text), nil)
	case initwire.BadLimit:
		if limit, _, _ := strings.Cut(f.Text, ":"); errno == unix.EPERM {
			return startFailed(tooHigh(limit), nil)
		}
		return startFailed("set the ulimit "+f.Text, nil)
	}
	switch errno {
	case unix.EAGAIN, unix.ENOMEM, unix.EMFILE, unix.ENFILE, unix.EIO, unix.ENOSPC, unix.EDQUOT:
		return fmt.Errorf("execute the program: %s", f.Text) // the node's fault
	}
	if starved {
		return startFailed("the program was not executed because the container was out of memory", nil)
	}
	return startFailed(f.Text, nil)
}

// userReason returns the message for a user that init did not find.
func userReason(user, text string) string {
	name, group, _ := strings.Cut(user, ":")
	switch {
	case strings.Contains(text, "no such user"):
		return fmt.Sprintf("unable to find user %s: no matching entries in passwd file", name)
	case strings.Contains(text, "no such group"):
		return fmt.Sprintf("unable to find group %s: no matching entries in group file", group)
	case strings.Contains(text, "ids go from"):
		return "uids and gids must be in range 0-2147483647"
	}
	return text
}

// execReason returns the message for a program that can't be executed.
func execReason(program string, errno unix.Errno) string {
	switch errno {
	case unix.ENOENT, unix.ENOTDIR, unix.ELOOP, unix.ENAMETOOLONG:
		return fmt.Sprintf("no such command: %q (it, or the interpreter it names, is not in the image)", program)
	case unix.EACCES, unix.EISDIR, unix.EPERM:
		return fmt.Sprintf("%q can't be executed: permission denied", program)
	}
	return fmt.Sprintf("%q can't be executed: %s", program, errno.Error())
}

// callerFaultTexts match errors that occur because the image has something else where the
// engine has to mount something.
var callerFaultTexts = []*regexp.Regexp{
	regexp.MustCompile(`^mkdir /[^:]*: (not a directory|file exists|permission denied|read-only file system)`),
	regexp.MustCompile(`to rootfs at "` + initwire.Dir + `".*not a directory`),
}

func callersFault(text string) bool {
	for _, f := range callerFaultTexts {
		if f.MatchString(text) {
			return true
		}
	}
	return false
}

// asFailure is errors.As for a *runtime.Failure.
func asFailure(err error) (*runtime.Failure, bool) {
	var f *runtime.Failure
	return f, errors.As(err, &f)
}
