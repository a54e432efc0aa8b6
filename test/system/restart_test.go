//go:build full

package system

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// TestRestartedAgentInterruptsNothing restarts an agent like its systemd unit, with
// SIGHUP, while a program prints a numbered line every 10 ms and short tasks start and
// end. All tasks are at-most-once, so each must finish in its first attempt.
func TestRestartedAgentInterruptsNothing(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a")
	const lines, restarts = 600, 5
	once := func(script string) api.TaskRequest {
		return api.TaskRequest{Image: harness.Busybox, Command: harness.Sh(script), Delivery: api.DeliveryAtMostOnce, Resources: api.Resources{Memory: 32 << 20}}
	}
	long := c.Start(t, 0, once(fmt.Sprintf(`i=0; while [ $i -lt %d ]; do echo line $i; i=$((i+1)); usleep 10000; done; exit 7`, lines)))
	harness.Within(t, 30*time.Second, "the program runs", func() bool { return c.Task(0, long.ID).State == api.StateRunning })
	var short []string
	for restart := range restarts {
		// They are at different stages when the signal arrives.
		for i := range 4 {
			short = append(short, c.Start(t, 0, once(fmt.Sprintf("echo up; sleep 0.%d; echo down; exit 5", i))).ID)
			time.Sleep(time.Duration(restart+1) * 30 * time.Millisecond)
		}
		agent := c.Agents()[0]
		harness.Signal(t, agent.PID, syscall.SIGHUP)
		c.Restart(t, agent)
		c.Back(t, agent)
	}
	got := c.Await(t, long.ID, 2*time.Minute)
	if got.Outcome != api.OutcomeExited || harness.CodeOf(got) != "7" || len(got.Attempts) != 1 {
		t.Errorf("got %s %s after %d attempts (%s), want exited 7 after 1", got.Outcome, harness.CodeOf(got), len(got.Attempts), got.Reason)
	}
	harness.WantLines(t, string(harness.Content(t, got.Stdout)), lines)
	for _, id := range short {
		got := c.Await(t, id, time.Minute)
		if text := string(harness.Content(t, got.Stdout)); harness.CodeOf(got) != "5" || len(got.Attempts) != 1 || text != "up\ndown\n" {
			t.Errorf("task %s: got %s %s with %q after %d attempts (%s), want exited 5 after 1 with both lines",
				id, got.Outcome, harness.CodeOf(got), text, len(got.Attempts), got.Reason)
		}
	}
}
