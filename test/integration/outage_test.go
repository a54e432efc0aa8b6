//go:build full

package integration

import (
	"context"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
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
	ended := c.run(t, 0, api.TaskRequest{Image: busybox, Command: sh("echo before")})
	long := c.start(t, 0, api.TaskRequest{Image: busybox, Command: sh("sleep 30; echo ran on; exit 5"), Lease: api.Duration(5 * time.Minute)})
	short := c.start(t, 1, api.TaskRequest{Image: busybox, Command: sh("sleep 15; echo again")})
	for _, task := range []api.Task{long, short} {
		within(t, 30*time.Second, "it runs", func() bool { return c.task(0, task.ID).State == api.StateRunning })
	}
	container := c.containerID(t, short.ID)
	killed := time.Now()
	for _, n := range c.Nodes {
		if n.Role == "control" {
			signal(t, n.PID, syscall.SIGKILL)
		}
	}
	time.Sleep(time.Until(killed.Add(lease + time.Second))) // the test is about the end of the lease
	if c.runs(container) {
		t.Error("a program with a lease of 10 s runs 11 s after its last contact")
	}
	if !c.runs(c.containerID(t, long.ID)) {
		t.Error("a program with a lease of 5 min was ended")
	}
	time.Sleep(time.Until(killed.Add(controlDown)))
	for _, n := range c.Nodes {
		if n.Role == "control" {
			c.restart(t, n)
		}
	}
	within(t, time.Minute, "every control node is ready", func() bool { return c.ledByOne() })
	if got := c.await(t, long.ID, time.Minute); codeOf(got) != "5" || len(got.Attempts) != 1 || string(content(t, got.Stdout)) != "ran on\n" {
		t.Errorf("long lease: got %s %s after %d attempts (%s), want exited 5 after 1", got.Outcome, codeOf(got), len(got.Attempts), got.Reason)
	}
	if got := c.await(t, short.ID, 2*time.Minute); codeOf(got) != "0" || len(got.Attempts) != 2 || got.Attempts[0].Outcome != api.OutcomeNodeLost {
		t.Errorf("usual lease: got %s %s after %+v, want exited 0 after one that was lost", got.Outcome, codeOf(got), got.Attempts)
	}
	for i := range c.Endpoints {
		if got := c.task(i, ended.ID); got.Outcome != api.OutcomeExited || string(content(t, got.Stdout)) != "before\n" {
			t.Errorf("node %d: a task that had finished before is %s with %q", i, got.Outcome, content(t, got.Stdout))
		}
	}
}

// runs reports whether a container is running, according to the engine.
func (c *cluster) runs(container string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	info, err := engine.ContainerInspect(ctx, container)
	return err == nil && info.State.Running
}
