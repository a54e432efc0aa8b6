//go:build full

package system

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// marks is a program that detects whether its container was used before.
const marks = "test ! -e /marker || exit 9; echo used > /marker; echo fresh"

// TestNoContainerIsUsedTwice runs tasks that find a warm container and tasks that do not,
// some at the same time.
func TestNoContainerIsUsedTwice(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a", "--agent-cpus", "2", "--warm-count", "4")
	request := func(n int) api.TaskRequest {
		req := api.TaskRequest{Image: harness.Busybox, Command: harness.Sh(marks), Env: []string{fmt.Sprint("N=", n)},
			Resources: api.Resources{CPU: 250, Memory: 32 << 20}}
		// Each other kind takes a place from the usual one, so they come only in the last rounds.
		if n >= 48 && n%6 == 5 {
			req.Resources.Memory += api.Size(n) << 20 // no other task has this value
		}
		return req
	}
	var mu sync.Mutex
	warm := map[string]int{}
	const rounds, wide = 15, 4
	for round := range rounds {
		harness.ForEach(wide, wide, func(i int) {
			got := c.Run(t, 0, request(round*wide+i))
			mu.Lock()
			defer mu.Unlock()
			if got.Outcome != api.OutcomeExited || harness.CodeOf(got) != "0" || got.Stdout == nil || got.Stdout.Data != "fresh\n" || len(got.Attempts) != 1 {
				t.Errorf("task %s (%s): got %s %s %s after %d attempts, want fresh", got.ID, got.Warm, got.Outcome, harness.CodeOf(got), got.Reason, len(got.Attempts))
			}
			warm[got.Warm]++
		})
		harness.Within(t, 30*time.Second, "there is a warm container", func() bool { return len(c.WarmContainers(t)) > 0 })
	}
	t.Logf("warm: %v", warm)
	if warm["hit"] < rounds/2 || warm["first"] == 0 || warm["empty"] == 0 {
		t.Errorf("warm: got %v, want many hits and some of the others", warm)
	}
}

// TestPrewarmRequestsStartContainers checks that the containers of a prewarm request are started
// before any task needs them, are distributed over the nodes, and are removed with the
// request.
func TestPrewarmRequestsStartContainers(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "3", "--agents", "2", "--warm-count", "4")
	client := c.Client(t)
	if _, err := client.Warm(t.Context(), harness.Busybox, 4); err != nil {
		t.Fatal(err)
	}
	allAreReady := func() bool {
		list, err := client.Images(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		return slices.Contains(list.Images, api.Image{Image: harness.Busybox, Nodes: 2, Warm: 4, Parked: 4})
	}
	harness.Within(t, 60*time.Second, "there are as many warm containers as requested", allAreReady)
	if n := len(c.WarmContainers(t)); n != 4 {
		t.Errorf("warm containers: got %d, want 4", n)
	}
	for i := range 3 { // through each control node
		// A heartbeat can still count the container that an assigned task is about to take. Without this wait,
		// the leader might therefore send three tasks to a node that has two containers.
		harness.Within(t, 60*time.Second, "the used warm containers have been replaced", allAreReady)
		if got := c.Run(t, i, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("exit 4")}); got.Warm != "hit" || harness.CodeOf(got) != "4" {
			t.Errorf("got %s, code %s; want a hit", got.Warm, harness.CodeOf(got))
		}
	}
	if _, err := client.Warm(t.Context(), harness.Busybox, 0); err != nil {
		t.Fatal(err)
	}
	// Containers that recent tasks have caused remain, as without a prewarm request.
	harness.Within(t, 60*time.Second, "there are fewer warm containers", func() bool { return len(c.WarmContainers(t)) < 4 })
}

// TestSecondTaskIsWarm also kills the agent: its warm containers are removed after it
// returns.
func TestSecondTaskIsWarm(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a", "--warm-count", "4")
	req := api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("echo $0; exit 4")}
	if got := c.Run(t, 0, req); got.Warm != "first" || harness.CodeOf(got) != "4" {
		t.Errorf("first: got %s, code %s", got.Warm, harness.CodeOf(got))
	}
	harness.Within(t, 30*time.Second, "there is a warm container", func() bool { return len(c.WarmContainers(t)) == 1 && c.InUse(t) == 0 })
	before := fmt.Sprint(c.WarmContainers(t))
	// The journal lists the container before it is ready, and until then a task finds the pool empty.
	var got api.Task
	harness.Within(t, time.Minute, "the warm container is ready", func() bool {
		got = c.Run(t, 0, req)
		return got.Warm != "empty"
	})
	if got.Warm != "hit" || harness.CodeOf(got) != "4" {
		t.Errorf("second: got %s, code %s", got.Warm, harness.CodeOf(got))
	}
	harness.Within(t, 30*time.Second, "there is another warm container", func() bool {
		return slices.ContainsFunc(c.WarmContainers(t), func(id string) bool { return !strings.Contains(before, id) })
	})
	left := fmt.Sprint(c.WarmContainers(t))
	agent := c.Agents()[0]
	if err := syscall.Kill(agent.PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	c.Restart(t, agent)
	harness.Within(t, 40*time.Second, "the warm containers are gone", func() bool {
		for _, id := range c.WarmContainers(t) {
			if strings.Contains(left, id) {
				return false
			}
		}
		return true
	})
	harness.Within(t, 30*time.Second, "the node accepts tasks", func() bool { return c.ListNodes(t)[0].Status == "ready" })
	if got := c.Run(t, 0, req); harness.CodeOf(got) != "4" {
		t.Errorf("after a restart: got %s, code %s", got.Warm, harness.CodeOf(got))
	}
}
