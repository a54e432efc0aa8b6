package tasks

import (
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

func TestNetworkShowsReplacesAndClosesTheList(t *testing.T) {
	s := clitest.NewService(t)
	s.RunsWithHosts([]string{"*.a.test"}, api.RefusedHost{Host: "b.test:22", Reason: api.RefusedNotListed})
	const advice = "`ecsctl network t1 --allow-host '*.a.test' --allow-host b.test:22`"
	for _, c := range []struct {
		command, stdout, stderr string
		status                  int
	}{
		{"network t1 --close --allow-host b.test", "", "can't be used with", cli.ExitUsage},
		{"network t1 --allow-host b.test:0", "", "from 1 to 65535", cli.ExitUsage},
		{"network t1", "*.a.test", advice, 0},
		{"tasks show t1", "b.test:22", advice, 0},
		{"network t1 --allow-host b.test,c.test", "reach b.test, c.test.", "", 0},
		{"network t1 --close --json", `"allow_hosts": []`, "", 0},
	} {
		stdout, stderr, status := invoke.Run(s, strings.Fields(c.command)...)
		if status != c.status || !strings.Contains(stdout, c.stdout) || !strings.Contains(stderr, c.stderr) {
			t.Errorf("got %d, %q, %q; want %+v", status, stdout, stderr, c)
		}
	}
}

func TestAdviceForAFinishedTaskStaysOutOfStdout(t *testing.T) {
	s := clitest.NewService(t)
	s.State, s.Task.RefusedHosts = api.StateFinished, []api.RefusedHost{{Host: "b.test", Reason: api.RefusedNotListed}}
	for _, command := range []string{"wait", "inspect"} {
		if stdout, stderr, _ := invoke.Run(s, command, "t1"); strings.Contains(stdout, "--allow-host") || !strings.Contains(stderr, "adding --allow-host b.test") {
			t.Errorf("%s: got %q, %q", command, stdout, stderr)
		}
	}
}
