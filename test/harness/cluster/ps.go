package cluster

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/agent/runtime/container/initwire"
	"ecs/proto/api"
)

// CheckPS runs a busy task, compares what `ecsctl nodes ps` says about it with what the host
// says, and returns its container.
func (c *Cluster) CheckPS(t *testing.T) api.Container {
	t.Helper()
	const held, limit = 8 << 20, 64 << 20
	id := c.Start(t, 0, api.TaskRequest{Image: Busybox, Resources: api.Resources{Memory: limit},
		Command: Sh(fmt.Sprintf("head -c %d /dev/zero >/dev/shm/held; while :; do :; done", held))}).ID
	defer c.Await(t, id, time.Minute)
	defer c.Cancel(t, 0, id)
	var got api.Container
	Within(t, 30*time.Second, "the task is listed with its memory and CPU", func() bool {
		out, said, status := c.Ecsctl("nodes", "ps", "--json")
		if status != 0 {
			t.Log(said) // another test may have restarted an agent
			return false
		}
		all := DecodeJSON[api.ContainerList](t, []byte(out)).Containers
		if i := slices.IndexFunc(all, func(k api.Container) bool { return k.Task == id }); i >= 0 {
			got = all[i]
		}
		return got.Memory >= held && got.CPU > 0
	})
	if got.Image != Busybox || got.Memory > limit || got.MemoryLimit != limit || got.CPU > 1200 || got.CPUTime <= 0 || got.ID != c.ContainerID(t, id) {
		t.Errorf("got %+v, want at most one core and %d bytes in the task's container", got, limit)
	}
	groups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", got.PID))
	argv, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", got.PID))
	if !strings.HasPrefix(string(argv), initwire.Path) || !strings.Contains(string(groups), got.ID) {
		t.Errorf("process %d: got %q in %s (%v), want the init of %s", got.PID, argv, groups, err, got.ID)
	}
	return got
}
