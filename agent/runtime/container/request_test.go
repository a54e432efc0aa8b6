package container

import (
	"errors"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/task"
)

// Messages of init for programs that it could not execute.
func TestFailedFrames(t *testing.T) {
	for _, tt := range []struct {
		frame   initwire.Failed
		starved bool
		want    string // the reason, or empty for the node's fault
	}{
		{initwire.Failed{Reason: initwire.NoCommand, Errno: int(unix.ENOENT)}, false, `no such command: "x"`},
		{initwire.Failed{Reason: initwire.NotExecutable, Errno: int(unix.EACCES)}, false, `"x" can't be executed: permission denied`},
		{initwire.Failed{Reason: initwire.NotExecutable, Errno: int(unix.ENOEXEC)}, false, `"x" can't be executed: exec format error`},
		{initwire.Failed{Reason: initwire.BadUser, Text: `user "u:g": no such user in /etc/passwd`}, false, "unable to find user u:"},
		{initwire.Failed{Reason: initwire.BadUser, Text: `user "u:g": no such group in /etc/group: "g"`}, false, "unable to find group g:"},
		{initwire.Failed{Reason: initwire.BadUser, Text: "this id is reserved"}, false, "reserved"},
		{initwire.Failed{Reason: initwire.BadArg, Errno: int(unix.E2BIG), Text: "argument list too long"}, false, "too long"},
		{initwire.Failed{Reason: initwire.BadOther, Text: "the container could not be prepared"}, false, "could not be prepared"},
		{initwire.Failed{Reason: initwire.BadOther, Text: "the container could not be prepared"}, true, "out of memory"},
		{initwire.Failed{Reason: initwire.BadOther, Errno: int(unix.ENOMEM)}, false, ""},
		{initwire.Failed{Reason: initwire.BadFile, Errno: int(unix.ENOSPC)}, false, ""},
	} {
		f, ok := errors.AsType[*runtime.Failure](failedError(tt.frame, "x", "u:g", tt.starved))
		if ok != (tt.want != "") || ok && (f.Outcome != task.StartFailed || !strings.Contains(f.Reason, tt.want)) {
			t.Errorf("%+v: got %v, want %q", tt.frame, f, tt.want)
		}
	}
}
