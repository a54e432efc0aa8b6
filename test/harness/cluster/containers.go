package cluster

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"ecs/agent/runtime/direct"
	"ecs/internal/cgroup"
)

// Container is a task's container as the host sees it.
type Container struct {
	Init   int    // its PID 1 in the host's pid namespace
	cgroup string // in the pids hierarchy
}

// ContainerOf finds the container of a running task.
func (c *Cluster) ContainerOf(t *testing.T, task string) Container {
	t.Helper()
	init := c.initOf(t, c.ContainerID(t, task))
	group, err := cgroup.Of(init)
	if err != nil {
		t.Fatal(err)
	}
	return Container{init, group}
}

// Processes returns the processes of the container without its init, which waits a moment
// for an agent that returns. It returns none if the container is gone.
func (k Container) Processes() []string {
	text, _ := os.ReadFile(filepath.Join(k.cgroup, "cgroup.procs"))
	return slices.DeleteFunc(strings.Fields(string(text)), func(pid string) bool { return pid == strconv.Itoa(k.Init) })
}

// Frozen reports whether the processes of the container are paused.
func (k Container) Frozen() bool { return cgroup.Frozen(k.cgroup) }

func (c *Cluster) ContainerID(t *testing.T, id string) string {
	t.Helper()
	found := c.ContainersOf(t, id)
	if len(found) != 1 {
		t.Fatalf("containers of task %s: got %q, want one", id, found)
	}
	return found[0]
}

// initOf returns the process id of a container's init.
func (c *Cluster) initOf(t *testing.T, container string) (pid int) {
	t.Helper()
	if in, err := Engine.ContainerInspect(t.Context(), container); err == nil && Runtime() != "direct" {
		return in.State.Pid
	}
	pid, err := strconv.Atoi(string(directFile(t, container, "pid")))
	if err != nil || pid <= 1 {
		t.Fatalf("container %s has no init: got %d, %v", container, pid, err)
	}
	return pid
}

// Description returns the JSON that the engine or the OCI runtime has about a container.
func (c *Cluster) Description(t *testing.T, container string) []byte {
	t.Helper()
	if _, text, err := Engine.ContainerInspectWithRaw(t.Context(), container, false); err == nil {
		return text
	}
	return directFile(t, container, "config.json")
}

// directFile reads a file in the directory of a container that an agent has started directly.
func directFile(t *testing.T, container, name string) []byte {
	t.Helper()
	info, err := Engine.Info(t.Context())
	dirs, unread := direct.Containers(info, "*", "*")
	i := slices.IndexFunc(dirs, func(dir string) bool { return filepath.Base(dir) == container })
	if i < 0 {
		t.Fatalf("container %s is not among those of its runtime: %v", container, errors.Join(err, unread))
	}
	text, err := os.ReadFile(filepath.Join(dirs[i], name))
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// ContainersOf returns the containers of a task, running or not: those that were created
// for it, and warm ones, which are listed in the agent's journal.
func (c *Cluster) ContainersOf(t *testing.T, id string) []string {
	t.Helper()
	out, err := exec.Command("docker", "ps", "-aq", "--no-trunc", "--filter", "label=ecs.task="+id).Output()
	if err != nil {
		t.Fatalf("docker ps: %v", err)
	}
	found := strings.Fields(string(out))
	for _, container := range c.recorded(t, id, false) {
		if !slices.Contains(found, container) {
			found = append(found, container)
		}
	}
	return found
}

// WarmContainers returns the containers that wait for a task.
func (c *Cluster) WarmContainers(t *testing.T) []string {
	t.Helper()
	return c.recorded(t, "", true)
}

// recorded returns the containers of tasks whose id starts with id, or the warm ones, from the agents'
// journals.
func (c *Cluster) recorded(t *testing.T, id string, warm bool) (found []string) {
	t.Helper()
	records, err := filepath.Glob(filepath.Join(c.Dir, "*", "data", "containers", id+"*.json"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range records {
		if attempt := strings.Split(filepath.Base(name), ".")[1]; (attempt == "0") != warm { // Attempts of tasks start at 1.
			continue
		}
		var record struct{ Container string }
		text, err := os.ReadFile(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue // it has just ended
		}
		if err == nil {
			err = json.Unmarshal(text, &record)
		}
		if err != nil {
			t.Fatal(err)
		}
		found = append(found, record.Container)
	}
	return found
}

// InUse returns the number of containers in the engine that are neither templates nor waiting for a task.
func (c *Cluster) InUse(t *testing.T) int {
	t.Helper()
	name, err := c.Name()
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("docker", "ps", "-a", "--filter", "label=ecs.cluster="+name, "--format", `{{.Label "ecs.parked"}}{{.Label "ecs.template"}}x`).Output()
	if err != nil {
		t.Fatalf("docker ps: %v", err)
	}
	return strings.Count("\n"+string(out), "\nx") + len(c.recorded(t, "", false))
}
