package container

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/task"
)

const (
	// Hostname is the host name of every container.
	Hostname = "task"
	// maxPath is the limit of a path's length (PATH_MAX, including the final zero byte).
	maxPath = 4096
	// umask is the programs' initial umask.
	umask = 0o022
	// The size of a terminal until the caller sets another one.
	defaultRows, defaultCols = 24, 80
)

// checkArguments rejects arguments and variables that the kernel would refuse, before a
// container is made for them.
func checkArguments(o runtime.StartRequest) *runtime.Failure {
	if len(o.Spec.Entrypoint) > 0 && len(o.Spec.Entrypoint[0]) >= maxPath {
		return causedBy(runtime.InTask, fmt.Sprintf("the command's path has %d bytes; it must have fewer than %d", len(o.Spec.Entrypoint[0]), maxPath))
	}
	total := 0
	for _, s := range slices.Concat(o.Spec.Entrypoint, o.Spec.Command, o.Spec.Env, o.SecretEnv) {
		if len(s) > task.MaxArgBytes {
			return causedBy(runtime.InTask, fmt.Sprintf("an argument or variable has %d bytes; at most %d are possible", len(s), task.MaxArgBytes))
		}
		if strings.ContainsRune(s, 0) {
			return causedBy(runtime.InTask, "an argument or variable contains a zero byte")
		}
		total += len(s) + 1
	}
	if total > task.MaxArgsBytes {
		return causedBy(runtime.InTask, fmt.Sprintf("arguments and variables have %d bytes together; at most %d are possible", total, task.MaxArgsBytes))
	}
	return nil
}

// programCaps returns the capabilities that the program keeps.
func programCaps(s task.Shape) []string {
	if s.DefaultCaps {
		return slices.Concat(task.DockerCaps(), s.Caps())
	}
	return s.Caps()
}

// initRequest returns the start request for init, without the lease.
func (m *Manager) initRequest(ctx context.Context, o runtime.StartRequest) (*initwire.StartRequest, error) {
	image, err := m.cfg.Image(ctx, o.Image.ID)
	if err != nil {
		return nil, err
	}
	in, f := image.merge(o.Spec, o.SecretEnv)
	if f != nil {
		return nil, f
	}
	caps, err := initwire.CapSet(programCaps(o.Spec.Shape()))
	if err != nil {
		return nil, causedBy(runtime.InTask, err.Error())
	}
	if isTini(in.argv[0]) {
		in.env = append(in.env, tiniVariable)
	}
	request := &initwire.StartRequest{Argv: in.argv, Env: in.env, Workdir: in.workdir, User: in.user, RunLimit: o.Spec.Timeouts.Run,
		StopSignal: int(stopSignal(o.Spec, image.StopSignal)), Grace: o.Spec.Timeouts.AfterStop(0),
		Caps: caps, AllowSetuid: o.Spec.AllowSetuid, Umask: umask, Input: o.Spec.Stdin, Rlimits: rlimits(o.Spec.Ulimits),
		Unpack: o.Tar != "", Resumed: o.Spec.Stored.Saved}
	request.Env = withGoogleProject(request.Env, &o.Spec)
	if o.Spec.Authority != "" {
		request.Env, request.Bundles = withTrust(request.Env)
	}
	if o.Spec.CreateOutputs {
		request.Directories = o.Spec.Outputs
	}
	if o.Spec.Exec {
		request.Helper = &initwire.Helper{Idle: o.Spec.Idle, Output: o.Spec.Resources.KeptOutput()}
	}
	switch {
	case o.Spec.OpenStdin:
		request.Stdin = initwire.StdinStream
	case len(o.Spec.Stdin) > 0:
		request.Stdin = initwire.StdinInline
	}
	if o.Spec.TTY {
		request.TTY = &initwire.Size{Rows: cmp.Or(o.Spec.TTYSize.Rows, defaultRows), Cols: cmp.Or(o.Spec.TTYSize.Cols, defaultCols)}
	}
	for _, f := range o.Spec.Files {
		request.Files = append(request.Files, initwire.File{Path: f.Path, Mode: f.Mode, Content: f.Content})
	}
	if n := len(initwire.AppendStartRequest(nil, *request)); n > initwire.MaxPayload {
		return nil, causedBy(runtime.InTask, fmt.Sprintf("arguments, variables, input and files have %d bytes together; at most %d are possible", n, initwire.MaxPayload))
	}
	return request, nil
}

// tiniVariable makes tini, an init that many images have as their entry point, collect
// orphaned processes without being PID 1. Otherwise it warns on stderr that it can't.
const tiniVariable = "TINI_SUBREAPER=1"

// isTini reports whether a program is tini, by the names that it has in distributions, in
// its own releases and in Docker.
func isTini(program string) bool {
	return slices.Contains([]string{"tini", "tini-static", "docker-init"}, filepath.Base(program))
}

// rlimits returns the limits that init sets for the program.
func rlimits(asked []task.Ulimit) []initwire.Rlimit {
	var set []initwire.Rlimit
	for _, u := range asked {
		// Unlimited is RLIM_INFINITY, with all bits set.
		set = append(set, initwire.Rlimit{Resource: initwire.RlimitNumber(u.Name), Soft: uint64(u.Soft), Hard: uint64(u.Hard)})
	}
	return set
}

// StartFailure returns the error for a program that can't be started because of its task.
func StartFailure(reason string) *runtime.Failure {
	return &runtime.Failure{Outcome: task.StartFailed, Reason: runtime.Reason(reason)}
}

// causedBy returns a StartFailure whose cause is known.
func causedBy(cause runtime.Cause, reason string) *runtime.Failure {
	f := StartFailure(reason)
	f.Cause = cause
	return f
}

// LimitTooHigh returns the error for a ulimit that the kernel has refused.
func LimitTooHigh(limit string) *runtime.Failure {
	return StartFailure(fmt.Sprintf("the ulimit %s is higher than the engine of this node allows", limit))
}

// failedError says why init could not execute the program. starved means that the kernel
// has killed a process of the container because it was out of memory.
func failedError(f initwire.Failed, program, user string, starved bool) error {
	errno := unix.Errno(f.Errno)
	if program == "" {
		return StartFailure(f.Text)
	}
	switch f.Reason {
	case initwire.NoCommand, initwire.NotExecutable:
		if errno == unix.ENOENT || errno == unix.ENOTDIR || errno == unix.EACCES || errno == unix.EISDIR {
			return causedBy(runtime.InTaskOrImage, execReason(program, errno))
		}
		return StartFailure(execReason(program, errno))
	case initwire.BadUser:
		return causedBy(runtime.InTaskOrImage, userReason(user, f.Text))
	case initwire.BadLimit:
		if limit, _, _ := strings.Cut(f.Text, ":"); errno == unix.EPERM {
			return LimitTooHigh(limit)
		}
		return StartFailure("set the ulimit " + f.Text)
	}
	switch errno {
	case unix.EAGAIN, unix.ENOMEM, unix.EMFILE, unix.ENFILE, unix.EIO, unix.ENOSPC, unix.EDQUOT:
		return runtime.NotStarted{Err: fmt.Errorf("execute the program: %s", f.Text)} // the node's fault
	}
	if starved {
		return StartFailure("the program was not executed because the container was out of memory")
	}
	if f.Reason != initwire.BadOther && errno != unix.EROFS {
		return causedBy(runtime.InTaskOrImage, f.Text)
	}
	return StartFailure(f.Text)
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
