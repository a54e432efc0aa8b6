// Package oci runs containers with an OCI runtime (crun or runc) alone, without the engine and its
// shim. Each is a copy of a reference container: a container that the engine runs, usually of an empty
// image. So the isolation is that of the installed engine, whatever its
// version and settings are. Package direct decides which reference containers exist.
//
// A container's root file system is mounted only in its own mount namespace, so the kernel removes the mount
// however the container or the agent ends. Apart from that, a container has only a directory and a cgroup.
package oci

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"ecs/agent/runtime/container"
	"ecs/internal/cgroup"

	"golang.org/x/sys/unix"
)

// stateDir is the OCI runtime's directory, beside those of the containers. crun also keeps its compiled
// seccomp filters there.
const stateDir = ".state"

// Unsupported is the error for a machine or a reference container with which containers can't be started directly.
type Unsupported string

// Error returns the reason.
func (u Unsupported) Error() string { return string(u) }

// Prepare checks that this process can start containers, and returns the paths of the OCI runtimes, the faster
// one first. From then on this process is the parent of its orphaned descendants, so that it
// learns how containers end. The error is an Unsupported.
func Prepare() (programs []string, err error) {
	if os.Geteuid() != 0 {
		return nil, Unsupported("the agent does not run as root")
	}
	for _, name := range []string{"crun", "runc"} {
		if path, err := exec.LookPath(name); err == nil {
			programs = append(programs, path)
		}
	}
	if programs == nil {
		return nil, Unsupported("there is neither crun nor runc: apt-get install crun")
	}
	self, err := unix.PidfdOpen(os.Getpid(), unix.PIDFD_NONBLOCK) // as new as overlay's option volatile
	if err == nil {
		err = errors.Join(unix.Close(self), unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0))
	}
	if err != nil {
		return nil, Unsupported("it needs Linux 5.10 or later: " + err.Error())
	}
	return programs, nil
}

// List returns the ids of the containers in a directory, in any state. Each has a directory of that name there.
func List(dir string) (ids []string, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if e.Name() != stateDir {
			ids = append(ids, e.Name())
		}
	}
	return ids, err
}

// RemoveAll removes a directory with all its containers, and returns how many those were.
func RemoveAll(ctx context.Context, dir string) (int, error) {
	ids, err := List(dir)
	if err != nil {
		return 0, fmt.Errorf("list containers: %w", err)
	}
	removed, err := container.RemoveAll(ctx, ids, func(ctx context.Context, id string) error {
		if ctx.Err() != nil {
			return nil // reported once, below
		}
		return At(filepath.Join(dir, id)).Remove(ctx)
	})
	if ctx.Err() != nil {
		return 0, fmt.Errorf("remove containers: %w", ctx.Err())
	}
	if err != nil {
		return removed, err
	}
	return removed, os.RemoveAll(dir)
}

// hybridRoot is where a machine with cgroup v1 has v2.
const hybridRoot = cgroup.Root + "/unified"

// prepareForCrun changes the thread, which has its own mount namespace, so that crun works on this machine. If that
// fails, so does the probe, and the agent uses runc.
func prepareForCrun() {
	// crun refuses a machine with controllers in hybridRoot ("cgroups in hybrid mode not supported"). All limits are in v1.
	// It still writes files for that hierarchy, so it gets a file system for them that ends with the namespace.
	if text, _ := os.ReadFile(hybridRoot + "/cgroup.controllers"); strings.TrimSpace(string(text)) != "" {
		_ = unix.Mount("tmpfs", hybridRoot, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "mode=755")
	}
	// If crun has an AppArmor profile of its own, it adds the container's to it. The engine's profile then forbids signals within
	// the container, whose label is no longer just its name (containers/crun, issue 1385).
	if crunHasEmptyProfile() {
		_ = os.WriteFile("/proc/thread-self/attr/apparmor/exec", []byte("exec unconfined"), 0)
	}
}

// crunHasEmptyProfile reports whether AppArmor has a profile for crun that forbids nothing, as on Debian 13.
var crunHasEmptyProfile = sync.OnceValue(func() bool {
	text, _ := os.ReadFile("/sys/kernel/security/apparmor/profiles") // missing without AppArmor
	return slices.Contains(strings.Split(string(text), "\n"), "crun (unconfined)")
})
