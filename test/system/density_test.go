//go:build full

package system

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/scale"
)

// The part density of the benchmark does this with a thousand sandboxes.
func TestManySandboxesSurviveRestartsOfTheirAgent(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a", "--agent-memory", "16GiB")
	if most, _ := strconv.Atoi(c.ListNodes(t)[0].Attributes[task.AttributeMaxTasks]); most < 1000 || most > 1023 {
		t.Errorf("the node says that it can run %d tasks, want at least 1,000 and at most the ports of a bridge", most)
	}
	client, boxes := c.Client(t), make([]*api.Sandbox, scale.Of(40, 200))
	for i := range boxes {
		boxes[i] = client.Sandbox(c.Start(t, 0, api.TaskRequest{Image: harness.Busybox, Idle: true, Network: "egress",
			Resources: api.Resources{CPU: 1, Memory: 64 << 20}}).ID)
	}
	// inAll runs a script that has to print the sandbox's id, which it gets as $0.
	inAll := func(script string) {
		t.Helper()
		harness.ForEach(len(boxes), 8, func(i int) {
			got, err := boxes[i].Run(t.Context(), api.ExecRequest{Command: append(harness.Sh(script), boxes[i].ID())})
			if err != nil || got.Stdout.Data != boxes[i].ID()+"\n" {
				t.Errorf("%s in sandbox %d: got %+v, %v", script, i, got, err)
			}
		})
	}
	harness.Within(t, 2*time.Minute, "the last sandbox runs", func() bool { return c.Task(0, boxes[len(boxes)-1].ID()).State == api.StateRunning })
	inAll(`sleep 3600 >/dev/null 2>&1 & echo $0 | tee /tmp/id`)
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", c.ContainerOf(t, boxes[0].ID()).Init))
	for _, file := range files {
		if kind, _ := os.Readlink(file); kind == "anon_inode:inotify" {
			t.Error("a sandbox takes one of the machine's few inotify instances")
		}
	}
	for _, s := range []syscall.Signal{syscall.SIGHUP, syscall.SIGKILL} {
		agent := c.Agents()[0]
		harness.Signal(t, agent.PID, s)
		c.Restart(t, agent)
		c.Back(t, agent)
		inAll(`pidof sleep >/dev/null && grep -qx up /sys/class/net/eth0/operstate && cat /tmp/id`)
	}
	harness.ForEach(len(boxes), 8, func(i int) {
		if err := boxes[i].Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
