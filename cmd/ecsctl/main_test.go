package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

var invoke = clitest.Whole(ecsctl)

func TestHelpGroupsTheCommands(t *testing.T) {
	help, _, _ := invoke.Run(nil, "--help")
	listed := map[string][]string{}
	for section := range strings.SplitSeq(help, "\n\n") {
		title, lines, _ := strings.Cut(section, ":\n")
		for line := range strings.Lines(lines) {
			listed[title] = append(listed[title], strings.Fields(line)[0])
		}
	}
	for title, want := range map[string]string{"Running tasks": "run", "Operating a cluster": "nodes", "Setting up a cluster": "dev"} {
		if !slices.Contains(listed[title], want) {
			t.Errorf("got %v under %q, want %s among them", listed[title], title, want)
		}
	}
	if got, want := listed["Additional Commands"], []string{"completion", "help", "version"}; !slices.Equal(got, want) {
		t.Errorf("got %v outside the groups, want only %v", got, want)
	}
}

func TestHelpSaysWhichCommandsNeedLinux(t *testing.T) {
	for command, want := range map[string]bool{
		"dev up": true, "cluster init": true, "join": true, "cluster backup": true,
		"run": false, "cluster status": false, "cluster backup key": false, "dep create": false,
	} {
		help, _, _ := invoke.Run(nil, append(strings.Fields(command), "--help")...)
		if got := strings.Contains(help, "needs Linux"); got != want {
			t.Errorf("%s: got %v, want %v for this help:\n%s", command, got, want, help)
		}
	}
}

func TestUsageFaultsExitWithTwo(t *testing.T) {
	for _, args := range [][]string{
		{"frobnicate"}, {"tasks"}, {"tasks", "ls", "--nope"}, {"tasks", "show"}, {"tasks", "logs", "a", "b"}, {"nodes", "ls", "x"},
		{"creds", "none"}, {"creds", "0"}, {"tasks", "logs", "--stream", "third", "t1"}, {"ca", "issue", "--role", "king", "out"},
		{"dev", "up", "--agent-cpus", "many"}, {"tasks", "ls", "--endpoint", "::"},
	} {
		i := invoke(clitest.NewService(t))
		if status := i.Run(args); status != cli.ExitUsage || i.Err.String() == "" {
			t.Errorf("%v: got status %d, %q, want %d and a reason", args, status, i.Err, cli.ExitUsage)
		}
	}
}

func TestMissingKeyIsSaidBeforeAnythingIsSent(t *testing.T) {
	i := invoke(clitest.NewService(t), "ECS_SECRET=")
	if status := i.Run([]string{"nodes", "ls"}); status != cli.ExitUsage || !strings.Contains(i.Err.String(), "ECS_SECRET") {
		t.Errorf("got status %d, %q, want %d and what to set", status, i.Err, cli.ExitUsage)
	}
}

func TestFlagsWinOverTheEnvironment(t *testing.T) {
	s := clitest.NewService(t)
	s.State = api.StateFinished
	i := invoke(s, "ECS_ENDPOINT=http://127.0.0.1:1", "ECS_KEY=wrong")
	if status := i.Run([]string{"--endpoint", s.URL, "--api-key", "k", "tasks", "show", "t1"}); status != 0 {
		t.Errorf("got status %d: %s", status, i.Err)
	}
}

func TestNextEndpointIsAskedWhenOneIsDown(t *testing.T) {
	s := clitest.NewService(t)
	s.State = api.StateFinished
	down := httptest.NewServer(http.NotFoundHandler())
	down.Close()
	i := invoke(s, "ECS_ENDPOINT="+down.URL+", "+strings.TrimPrefix(s.URL, "http://"))
	if status := i.Run([]string{"tasks", "show", "t1"}); status != 0 {
		t.Errorf("got status %d: %s", status, i.Err)
	}
}

func TestWrongKeyGetsARemedy(t *testing.T) {
	i := invoke(clitest.NewService(t), "ECS_KEY=wrong")
	if status := i.Run([]string{"tasks", "show", "t1"}); status != cli.ExitFailed || !strings.Contains(i.Err.String(), "ECS_KEY and ECS_SECRET") || !strings.Contains(i.Err.String(), "rotate, extend or create") {
		t.Errorf("got status %d, %q, want %d and a remedy", status, i.Err, cli.ExitFailed)
	}
}

func TestWrongNamesComeWithWhereTheNamesAre(t *testing.T) {
	for args, lists := range map[string]string{
		"tasks show none": "ecsctl tasks ls", "tasks logs none": "ecsctl tasks ls", "tasks logs -f none": "ecsctl tasks ls",
		"tasks cancel none none": "ecsctl tasks ls", "tasks cp none .": "ecsctl tasks ls", "attach none": "ecsctl tasks ls",
		"nodes show none": "ecsctl nodes ls", "nodes drain none": "ecsctl nodes ls", "images ls --node none": "ecsctl nodes ls",
		"leave --node none": "ecsctl cluster status", "keys revoke none": "ecsctl keys ls", "ca withdraw none": "ecsctl ca tokens",
		"ca revoke --node none": "ecsctl cluster status",
	} {
		i := invoke(clitest.NewService(t))
		if status := i.Run(strings.Fields(args)); status == cli.ExitOK || strings.Count(i.Err.String(), lists) != 1 {
			t.Errorf("%s: got status %d, %q, want it to name %s", args, status, i.Err, lists)
		}
	}
}

func TestLogsGoWhereTheyCameFrom(t *testing.T) {
	s := clitest.NewService(t)
	s.State = api.StateRunning
	s.Output = map[string]string{api.Stdout: "out", api.Stderr: "err"}
	i := invoke(s)
	if status := i.Run([]string{"tasks", "logs", "t1"}); status != 0 || i.Out.String() != "out" || i.Err.String() != "err" {
		t.Errorf("got status %d, %q and %q, want out and err", status, i.Out, i.Err)
	}
	only := invoke(s)
	only.Run([]string{"tasks", "logs", "--stream", "stderr", "t1"})
	if only.Out.String() != "" || only.Err.String() != "err" {
		t.Errorf("got %q and %q, want only err", only.Out, only.Err)
	}
	s.Events = []api.Event{clitest.OutputEvent(1, api.Stdout, 0, "a"), clitest.OutputEvent(1, api.Stderr, 0, "b"), clitest.OutputEvent(1, api.Stdout, 1, "c")}
	follow := invoke(s)
	if status := follow.Run([]string{"tasks", "logs", "-f", "t1"}); status != 0 || follow.Out.String() != "ac" || follow.Err.String() != "b" {
		t.Errorf("got status %d, %q and %q, want ac and b", status, follow.Out, follow.Err)
	}
}

func TestCtrlCEndsOtherCommands(t *testing.T) {
	s := clitest.NewService(t)
	s.Hold = make(chan struct{})
	i := invoke(s)
	ended := make(chan int)
	go func() { ended <- i.Run([]string{"tasks", "logs", "-f", "t1"}) }()
	i.Signals <- os.Interrupt
	if status := <-ended; status != cli.ExitCancelled {
		t.Errorf("got status %d, want %d", status, cli.ExitCancelled)
	}
}
