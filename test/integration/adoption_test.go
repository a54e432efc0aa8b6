//go:build engine || full

package integration

import (
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// TestRestartedAgentAdoptsWithoutLosingAByte kills an agent with SIGKILL several times
// while a program prints a numbered line every 10 ms.
func TestRestartedAgentAdoptsWithoutLosingAByte(t *testing.T) {
	c := sharedCluster(t)
	const kills = 3
	// The program ends with its input, so that it is still running after the last restart on any machine.
	const script = `(i=0; until [ -e /tmp/end ]; do echo line $i; i=$((i+1)); usleep 10000; done; printf $i >&2) &
read line; touch /tmp/end; wait; exit 7`
	id, stderr, code := c.Ecsctl("run", "-di", "--zone", "a", harness.Busybox, "sh", "-c", script)
	if code != 0 {
		t.Fatal(stderr)
	}
	task := c.Task(0, strings.TrimSpace(id))
	for range kills {
		harness.Within(t, 30*time.Second, "the program runs", func() bool { return c.Task(0, task.ID).State == api.StateRunning })
		before := c.ContainerID(t, task.ID)
		agent := c.agentIn(t, "a")
		harness.Signal(t, agent.PID, syscall.SIGKILL)
		c.without(t, agent, func() {})
		if after := c.ContainerID(t, task.ID); after != before {
			t.Fatalf("the task runs in container %s, want %s still", after, before)
		}
	}
	c.inScript(t, "echo end | ecsctl attach "+task.ID+" >/dev/null || true")
	got := c.Await(t, task.ID, 2*time.Minute)
	if got.Outcome != api.OutcomeExited || harness.CodeOf(got) != "7" || len(got.Attempts) != 1 {
		t.Errorf("got %s %s after %d attempts (%s), want exited 7 after 1", got.Outcome, harness.CodeOf(got), len(got.Attempts), got.Reason)
	}
	lines, err := strconv.Atoi(string(harness.Content(t, got.Stderr)))
	if err != nil || lines == 0 {
		t.Fatalf("the program counted %d lines, %v", lines, err)
	}
	harness.WantLines(t, string(harness.Content(t, got.Stdout)), lines)
}
