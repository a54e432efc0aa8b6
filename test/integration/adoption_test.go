//go:build engine || full

package integration

import (
	"bufio"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
)

// TestRestartedAgentAdoptsWithoutLosingAByte kills an agent with SIGKILL several times
// while a program prints a numbered line every 10 ms.
func TestRestartedAgentAdoptsWithoutLosingAByte(t *testing.T) {
	c := sharedCluster(t)
	const kills = 3
	// The program ends with its input, so that it is still running after the last restart on any machine.
	const script = `(i=0; until [ -e /tmp/end ]; do echo line $i; i=$((i+1)); usleep 10000; done; printf $i >&2) &
read line; touch /tmp/end; wait; exit 7`
	id, stderr, code := c.ecsctl("run", "-di", "--zone", "a", busybox, "sh", "-c", script)
	if code != 0 {
		t.Fatal(stderr)
	}
	task := c.task(0, strings.TrimSpace(id))
	for range kills {
		within(t, 30*time.Second, "the program runs", func() bool { return c.task(0, task.ID).State == api.StateRunning })
		before := c.containerID(t, task.ID)
		agent := c.agentIn(t, "a")
		signal(t, agent.PID, syscall.SIGKILL)
		c.without(t, agent, func() {})
		if after := c.containerID(t, task.ID); after != before {
			t.Fatalf("the task runs in container %s, want %s still", after, before)
		}
	}
	c.inScript(t, "echo end | ecsctl attach "+task.ID+" >/dev/null || true")
	got := c.await(t, task.ID, 2*time.Minute)
	if got.Outcome != api.OutcomeExited || codeOf(got) != "7" || len(got.Attempts) != 1 {
		t.Errorf("got %s %s after %d attempts (%s), want exited 7 after 1", got.Outcome, codeOf(got), len(got.Attempts), got.Reason)
	}
	lines, err := strconv.Atoi(string(content(t, got.Stderr)))
	if err != nil || lines == 0 {
		t.Fatalf("the program counted %d lines, %v", lines, err)
	}
	wantLines(t, string(content(t, got.Stdout)), lines)
}

// wantLines checks the output of a program that prints numbered lines.
func wantLines(t *testing.T, text string, lines int) {
	t.Helper()
	next := 0
	for in := bufio.NewScanner(strings.NewReader(text)); in.Scan(); next++ {
		if want := fmt.Sprint("line ", next); in.Text() != want {
			t.Fatalf("got %q, want %q", in.Text(), want)
		}
	}
	if next != lines {
		t.Errorf("got %d lines, want %d", next, lines)
	}
}
