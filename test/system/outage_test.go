//go:build full

package system

import (
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// controlDown is how long all control nodes are down: longer than the default lease, shorter than a lease of
// 5 minutes.
const controlDown = 20 * time.Second

// TestAllControlNodesDown kills all of them for longer than the default lease. A program
// with a longer lease continues and reports its result; another one is ended in time and
// run again.
func TestAllControlNodesDown(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--agents", "2", "--zones", "a,b,c")
	ended := c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("echo before")})
	long := c.Start(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("sleep 30; echo ran on; exit 5"), Lease: api.Duration(5 * time.Minute)})
	short := c.Start(t, 1, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("sleep 15; echo again")})
	for _, task := range []api.Task{long, short} {
		harness.Within(t, 30*time.Second, "it runs", func() bool { return c.Task(0, task.ID).State == api.StateRunning })
	}
	container := c.ContainerOf(t, short.ID)
	killed := time.Now()
	for _, n := range c.Nodes {
		if n.Role == "control" {
			harness.Signal(t, n.PID, syscall.SIGKILL)
		}
	}
	time.Sleep(time.Until(killed.Add(harness.Lease + time.Second))) // the test is about the end of the lease
	if len(container.Processes()) > 0 {
		t.Error("a program with a lease of 10 s runs 11 s after its last contact")
	}
	if len(c.ContainerOf(t, long.ID).Processes()) == 0 {
		t.Error("a program with a lease of 5 min was ended")
	}
	time.Sleep(time.Until(killed.Add(controlDown)))
	for _, n := range c.Nodes {
		if n.Role == "control" {
			c.Restart(t, n)
		}
	}
	harness.Within(t, time.Minute, "every control node is ready", func() bool { return c.LedByOne() })
	if got := c.Await(t, long.ID, time.Minute); harness.CodeOf(got) != "5" || len(got.Attempts) != 1 || string(harness.Content(t, got.Stdout)) != "ran on\n" {
		t.Errorf("long lease: got %s %s after %d attempts (%s), want exited 5 after 1", got.Outcome, harness.CodeOf(got), len(got.Attempts), got.Reason)
	}
	if got := c.Await(t, short.ID, 2*time.Minute); harness.CodeOf(got) != "0" || len(got.Attempts) != 2 || got.Attempts[0].Outcome != api.OutcomeNodeLost {
		t.Errorf("usual lease: got %s %s after %+v, want exited 0 after one that was lost", got.Outcome, harness.CodeOf(got), got.Attempts)
	}
	for i := range c.Endpoints {
		if got := c.Task(i, ended.ID); got.Outcome != api.OutcomeExited || string(harness.Content(t, got.Stdout)) != "before\n" {
			t.Errorf("node %d: a task that had finished before is %s with %q", i, got.Outcome, harness.Content(t, got.Stdout))
		}
	}
}
