// Package oci runs containers with only an OCI runtime (crun or runc), without Docker Engine and its shim.
//
// Each container copies the configuration of a reference container: an idle container that Docker runs, usually from an
// empty image. The copies are therefore isolated exactly as the installed Docker would isolate them, whatever its
// version and settings are. Package direct creates and removes the reference containers.
//
// A container's root file system is mounted only in the container's own mount namespace. The kernel therefore cleans up
// the mount, even if the container or the agent crashes. Apart from that mount, a container has only a directory and a
// cgroup.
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

// stateDir is the name of the OCI runtime's own directory, which lies beside the directories of the containers. crun
// also keeps its compiled seccomp filters there.
const stateDir = ".state"

// Unsupported is an error that says why a container can't be started without Docker. Either the machine lacks
// something, or this package can't reproduce the configuration that Docker gives its own containers.
type Unsupported string

// Error returns the reason.
func (u Unsupported) Error() string { return string(u) }

// Prepare checks that this process can start containers, and returns the paths of the installed OCI runtimes, fastest
// first. It also makes this process a subreaper, which means that orphaned descendants become its children. That lets
// this process read the exit codes of containers. Any error has the type Unsupported.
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
	// Containers need the overlay mount option "volatile", which was added in Linux 5.10. PIDFD_NONBLOCK was added in
	// the same release, so this call serves as a version check.
	self, err := unix.PidfdOpen(os.Getpid(), unix.PIDFD_NONBLOCK)
	if err == nil {
		err = errors.Join(unix.Close(self), unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0))
	}
	if err != nil {
		return nil, Unsupported("it needs Linux 5.10 or later: " + err.Error())
	}
	return programs, nil
}

// List returns the ids of the containers in dir, whatever their state is. Each container has a subdirectory that is
// named after its id.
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

// RemoveAll removes dir with all containers in it, and returns how many containers it removed.
func RemoveAll(ctx context.Context, dir string) (int, error) {
	ids, err := List(dir)
	if err != nil {
		return 0, fmt.Errorf("list containers: %w", err)
	}
	removed, err := container.RemoveAll(ctx, ids, func(ctx context.Context, id string) error {
		if ctx.Err() != nil {
			return nil // The context's error is reported once below, and not for each container.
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

// hybridRoot is where a machine that uses cgroup v1 mounts the hierarchy of cgroup v2.
const hybridRoot = cgroup.Root + "/unified"

// prepareForCrun adjusts the calling thread so that crun works on this machine. The thread must have its own mount
// namespace. Errors are ignored: if an adjustment fails, the agent's test run of crun fails too, and the agent uses
// runc instead.
func prepareForCrun() {
	// crun refuses to run if a machine with cgroup v1 also has controllers in cgroup v2 ("cgroups in hybrid mode not
	// supported"). So a tmpfs is mounted over cgroup v2 to hide it. The container's resource limits still apply,
	// because they are all set in cgroup v1. Any files that crun writes to the tmpfs disappear with the mount
	// namespace.
	if text, _ := os.ReadFile(hybridRoot + "/cgroup.controllers"); strings.TrimSpace(string(text)) != "" {
		_ = unix.Mount("tmpfs", hybridRoot, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "mode=755")
	}
	// Run crun without its AppArmor profile. Otherwise the container's processes get a label that combines crun's
	// profile with Docker's, and can't signal each other. Docker's profile allows signals only between processes that
	// are labelled with that profile alone (containers/crun, issue 1385).
	if crunHasEmptyProfile() {
		_ = os.WriteFile("/proc/thread-self/attr/apparmor/exec", []byte("exec unconfined"), 0)
	}
}

// crunHasEmptyProfile reports whether AppArmor has a profile for crun that forbids nothing, as on Debian 13.
var crunHasEmptyProfile = sync.OnceValue(func() bool {
	text, _ := os.ReadFile("/sys/kernel/security/apparmor/profiles") // The file is missing without AppArmor.
	return slices.Contains(strings.Split(string(text), "\n"), "crun (unconfined)")
})
