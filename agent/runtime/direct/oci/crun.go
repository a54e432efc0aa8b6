package oci

import (
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"ecs/internal/cgroup"
)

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
