package docker

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"
)

// machineRoot is the root directory as the machine's first process has it, without what the
// agent's systemd unit hides.
const machineRoot = "/proc/1/root"

// dataDirs checks that the agent sees the directories of the engine. It needs them to measure
// the free space and what programs have written. It is safe for concurrent use.
type dataDirs struct {
	machine string // see machineRoot
	log     *slog.Logger
	warned  sync.Once
}

// unfit returns why the node should take no tasks, or "". Only a directory that is hidden from the agent is
// such a reason, because the operator can reveal it. An agent without root, or one whose engine has
// a file system of its own, may have no way to see the directory, so it only logs a warning.
func (d *dataDirs) unfit(dirs ...string) string {
	for _, dir := range dirs {
		switch {
		case readable(dir):
		case !visible(dir) && existsBelow(d.machine, dir):
			return fmt.Sprintf("the agent's unit hides the engine's directory %s, so the agent can't enforce disk limits or keep that disk from filling up; "+
				"run `systemctl edit ecs-agent`, set `ProtectHome=no` and an empty `InaccessiblePaths=` below [Service], and restart the agent", dir)
		default:
			d.warned.Do(func() {
				d.log.Warn("the agent can't see the engine's directory, so it takes no tasks with a disk limit, "+
					"and can't keep that disk from filling up; "+
					"run the agent as root, where that directory has the same path as for the engine", "dir", dir)
			})
		}
	}
	return ""
}

// readable reports whether this process can read a directory of the engine. An empty name stands for one that the engine
// does not have.
func readable(dir string) bool {
	return dir == "" || visible(dir) && unix.Access(dir, unix.R_OK|unix.X_OK) == nil
}

// visible reports whether this process sees a directory. systemd hides one by mounting an empty
// directory without any permissions over it, or over one above it.
func visible(dir string) bool {
	info, err := os.Stat(dir)
	return err == nil && info.Mode().Perm() != 0
}

// existsBelow reports whether dir exists below another root directory. It does not follow dir if that is
// a symbolic link, because an absolute one would lead back to this process's own root.
func existsBelow(root, dir string) bool {
	_, err := os.Lstat(filepath.Join(root, dir))
	return err == nil
}
