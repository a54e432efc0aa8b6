package oci

import (
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	agentUnit = "ecs-agent.service"
	// delegatedFile is a file that contains the cgroup path of ecs-tasks.service while that systemd unit runs. The
	// containers' cgroups are created below that path.
	delegatedFile = "/run/ecs-tasks/cgroup"
)

// underAgentUnit reports whether this process runs in the systemd unit ecs-agent.service.
var underAgentUnit = sync.OnceValue(func() bool {
	groups, _ := os.ReadFile("/proc/self/cgroup") // A machine without this file has no systemd either.
	return strings.Contains(string(groups), "/"+agentUnit+"\n")
})

// cgroupParent returns the path of the parent cgroup for new containers. It is called for each new container, unless
// the operator has set Docker's cgroup-parent, which takes precedence. Any error has the type Unsupported.
func cgroupParent() (string, error) {
	if !underAgentUnit() {
		return defaultParent, nil
	}
	return delegatedCgroup(delegatedFile)
}

// delegatedCgroup returns the cgroup path that is stored in the given file. It fails unless the file holds an absolute
// path and a final newline. It can't use a default cgroup instead, because a systemd service may create cgroups only
// below one that systemd has delegated.
func delegatedCgroup(file string) (string, error) {
	text, _ := os.ReadFile(file)
	if group, complete := strings.CutSuffix(string(text), "\n"); complete && path.IsAbs(group) {
		return group, nil
	}
	return "", Unsupported("the service that holds the cgroups of tasks does not run: run `systemctl start ecs-tasks`")
}

// CheckParent returns an Unsupported error if the parent cgroup for new containers is missing, because
// ecs-tasks.service is not running. The answer can change at any time.
func CheckParent() error {
	_, err := cgroupParent()
	return err
}

// CheckWritable returns an Unsupported error if dir is mounted read-only, because the agent then can't create
// containers there. systemd mounts dir read-only if the setting ReadWritePaths in the agent's unit does not cover it.
func CheckWritable(dir string) error {
	if errors.Is(unix.Access(dir, unix.W_OK), unix.EROFS) {
		return Unsupported(fmt.Sprintf("the agent may only read the engine's directory: run `systemctl edit ecs-agent`, "+
			"set `ReadWritePaths=%s` below [Service], and restart the agent", dir))
	}
	return nil
}
