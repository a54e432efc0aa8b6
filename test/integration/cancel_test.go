//go:build engine || full

package integration

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/fake/registry"
	harness "ecs/test/harness/cluster"
)

func TestCancelWhereverTheTaskIs(t *testing.T) {
	c := sharedCluster(t)
	wantCancelled := func(name, id string) {
		t.Helper()
		got := c.Await(t, id, 20*time.Second)
		if got.Outcome != api.OutcomeCancelled {
			t.Errorf("%s: got %s (%s), want cancelled", name, got.Outcome, got.Reason)
		}
		if again := c.Cancel(t, 1, id); again.Outcome != got.Outcome || !again.FinishedAt.Equal(got.FinishedAt) {
			t.Errorf("%s: a second cancel changed the task: %+v", name, again)
		}
		harness.Within(t, 10*time.Second, name+": no container left", func() bool { return len(c.ContainersOf(t, id)) == 0 })
	}

	// Before placement: no node is ready in the requested zone.
	nodes := c.ListNodes(t)
	for _, n := range nodes {
		if n.Zone == "c" {
			c.drain(t, n.ID, true)
			defer c.drain(t, n.ID, false)
		}
	}
	waiting := c.Start(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("sleep 60"), Placement: api.Placement{Zones: []string{"c"}}})
	c.Cancel(t, 2, waiting.ID)
	wantCancelled("before placement", waiting.ID)

	// During the pull: a registry that never answers.
	hub := registry.New()
	hub.Fail("", registry.Stall, 0)
	server := httptest.NewServer(hub)
	defer server.CloseClientConnections()
	pulling := c.Start(t, 0, api.TaskRequest{Image: strings.TrimPrefix(server.URL, "http://") + "/slow/app:1", Command: harness.Sh("true")})
	harness.Within(t, 10*time.Second, "the agent asks the registry", func() bool { return len(hub.Requests()) > 0 })
	c.Cancel(t, 1, pulling.ID)
	wantCancelled("while pulling", pulling.ID)

	running := c.Start(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("trap 'echo saved; exit 5' TERM; echo up; while :; do sleep 0.1; done")})
	harness.Within(t, 20*time.Second, "it has set its trap", func() bool {
		out, _, _ := c.Ecsctl("logs", running.ID)
		return out == "up\n"
	})
	c.Cancel(t, 1, running.ID)
	wantCancelled("while running", running.ID)
	if got := c.Task(0, running.ID); string(harness.Content(t, got.Stdout)) != "up\nsaved\n" || got.ExitCode != nil || got.StopExitCode == nil || *got.StopExitCode != 5 {
		t.Errorf("while running: got %q, exit codes %v and %v, want what it saved and only the code after its signal", harness.Content(t, got.Stdout), got.ExitCode, got.StopExitCode)
	}

	stubborn := c.Start(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("trap '' TERM INT; while :; do sleep 1; done"),
		Timeouts: api.Timeouts{Grace: new(api.Duration(time.Hour))}})
	harness.Within(t, 20*time.Second, "it runs", func() bool { return c.Task(0, stubborn.ID).State == api.StateRunning })
	c.Cancel(t, 1, stubborn.ID)
	if out, errOut, code := c.Ecsctl("kill", stubborn.ID); code != 0 {
		t.Errorf("kill: got exit %d, %s%s", code, out, errOut)
	}
	wantCancelled("that ignores its signal", stubborn.ID)

	ended := c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("exit 4")})
	after := c.Cancel(t, 2, ended.ID)
	if after.Outcome != api.OutcomeExited || *after.ExitCode != 4 {
		t.Errorf("after the end: got %s %v, want exited 4 unchanged", after.Outcome, after.ExitCode)
	}
}
