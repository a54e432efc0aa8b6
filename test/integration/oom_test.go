//go:build engine || full

package integration

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

const (
	// brokenPipeline loses its first process to any memory limit, prints 0, and exits with 0 right afterwards.
	brokenPipeline = "tail /dev/zero | wc -l"
	namesTheLimit  = "killed at the memory limit of 32MiB"
)

func TestAKillForMemoryDecidesTheStatusOfEcsctl(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	batch := "batch run --input " + inputFile(t, "a\n")
	for _, tt := range []struct {
		command, script string
		status          int
	}{
		{"run", brokenPipeline, 137},
		{"run", brokenPipeline + "; exit 3", 3},
		{"run --allow-oom-kills", brokenPipeline, 0},
		{batch, brokenPipeline, 1},
		{batch + " --allow-oom-kills", brokenPipeline, 0},
	} {
		args := append(strings.Fields(tt.command), "-m", "32MiB", harness.Busybox, "sh", "-c", tt.script+` # "$1"`, "sh")
		_, stderr, status := c.Ecsctl(args...)
		if status != tt.status || strings.Contains(stderr, namesTheLimit) != (tt.status != 0) {
			t.Errorf("%s of %q: got the status %d and %q, want %d", tt.command, tt.script, status, stderr, tt.status)
		}
	}
}

func TestAKillForMemoryIsRetriedOnlyOnRequest(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	req := api.TaskRequest{Image: harness.Busybox, Command: harness.Sh(`[ $ECS_ATTEMPT != 1 ] || ` + brokenPipeline),
		Resources: api.Resources{Memory: 32 << 20}, Retry: api.Retry{Program: 1, Backoff: api.Duration(time.Millisecond)}}
	got := c.Run(t, 0, req)
	if got.Outcome != api.OutcomeOOMKilled || harness.CodeOf(got) != "137" || !strings.Contains(got.Reason, namesTheLimit) {
		t.Errorf("got %s %s (%s), want oom_killed 137 with the limit", got.Outcome, harness.CodeOf(got), got.Reason)
	}

	req.Retry.OnExitCodes = []int{137}
	got = c.Run(t, 0, req)
	if harness.CodeOf(got) != "0" || len(got.Attempts) != 2 {
		t.Fatalf("got %s after the attempts %+v, want a second one that succeeds", got.Outcome, got.Attempts)
	}
	if stdout, stderr, _ := c.Ecsctl("logs", "--attempt", "1", got.ID); stdout != "0\n" {
		t.Errorf("got %q and %q, want the output of the failed attempt", stdout, stderr)
	}
}

func TestAKillForMemoryOutlastsARestartOfTheAgent(t *testing.T) {
	c := sharedCluster(t)
	script := brokenPipeline + "; read line"
	id := strings.TrimSpace(c.prints(t, "run", "-di", "--zone", "a", "-m", "32MiB", harness.Busybox, "sh", "-c", script))
	harness.Within(t, time.Minute, "the pipeline has ended", func() bool {
		stdout, _, _ := c.Ecsctl("logs", id)
		return stdout == "0\n"
	})
	agent := c.agentIn(t, "a")
	harness.Signal(t, agent.PID, syscall.SIGKILL)
	c.without(t, agent, func() {})
	c.inScript(t, "echo end | ecsctl attach "+id+" >/dev/null || true")
	if got := c.Await(t, id, time.Minute); got.Outcome != api.OutcomeOOMKilled || got.Signal != "" {
		t.Errorf("got %s %s (%s), want oom_killed without a signal", got.Outcome, got.Signal, got.Reason)
	}
}
