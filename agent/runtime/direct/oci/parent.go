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
	// delegatedFile has the path of the cgroup of ecs-tasks.service, for as long as that unit runs.
	delegatedFile = "/run/ecs-tasks/cgroup"
)

// underAgentUnit reports whether this process belongs to the packaged unit.
var underAgentUnit = sync.OnceValue(func() bool {
	groups, _ := os.ReadFile("/proc/self/cgroup") // without it there is no systemd either
	return strings.Contains(string(groups), "/"+agentUnit+"\n")
})

// cgroupParent returns the path of the cgroup below which new containers are made, unless the engine has
// the setting cgroup-parent. It is called for every container. The error is an Unsupported.
func cgroupParent() (string, error) {
	if !underAgentUnit() {
		return defaultParent, nil
	}
	return delegatedCgroup(delegatedFile)
}

// delegatedCgroup returns the cgroup that a file names. A service may make cgroups only where systemd has
// delegated that, so there is no other place to fall back to.
func delegatedCgroup(file string) (string, error) {
	text, _ := os.ReadFile(file)
	if group, complete := strings.CutSuffix(string(text), "\n"); complete && path.IsAbs(group) {
		return group, nil
	}
	return "", Unsupported("the service that holds the cgroups of tasks does not run: run `systemctl start ecs-tasks`")
}

// CheckParent returns an Unsupported if there is no cgroup for new containers at present. That can change
// at any time.
func CheckParent() error {
	_, err := cgroupParent()
	return err
}

// CheckWritable returns an Unsupported if the agent's unit keeps it from making containers below dir.
func CheckWritable(dir string) error {
	if errors.Is(unix.Access(dir, unix.W_OK), unix.EROFS) {
		return Unsupported(fmt.Sprintf("the agent may only read the engine's directory: run `systemctl edit ecs-agent`, "+
			"set `ReadWritePaths=%s` below [Service], and restart the agent", dir))
	}
	return nil
}
