//go:build engine || full

package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// assistant is the official client of the Model Context Protocol, with an `ecsctl mcp` of its own.
type assistant struct {
	*mcp.ClientSession
	t      *testing.T
	server *exec.Cmd
	called []string
}

type toolArgs = map[string]any

// toolAnswer has the members of the answers of all tools.
type toolAnswer struct {
	Sandbox, Stdout, Stderr, Content, Encoding string
	ExitCode                                   int   `json:"exit_code"`
	TimedOut                                   bool  `json:"timed_out"`
	StdoutOmitted                              int64 `json:"stdout_omitted_bytes"`
	OmittedEntries                             int   `json:"omitted_entries"`
	Entries                                    []struct{ Name, Type string }
}

func (c *cluster) assistant(t *testing.T, flags ...string) *assistant {
	t.Helper()
	server := exec.Command(filepath.Join(harness.Binaries, "ecsctl"), append([]string{"mcp", "--memory", "64MiB"}, flags...)...)
	var stderr bytes.Buffer
	server.Env, server.Stderr = c.Env(), &stderr
	transport := &mcp.CommandTransport{Command: server, TerminateDuration: time.Minute}
	session, err := mcp.NewClient(&mcp.Implementation{Name: "test"}, nil).Connect(t.Context(), transport, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := session.Close(); err != nil || stderr.Len() > 0 {
			t.Errorf("ecsctl mcp has ended with %v: %s", err, &stderr)
		}
	})
	return &assistant{ClientSession: session, t: t, server: server}
}

func (a *assistant) try(tool string, args toolArgs) (text string, refused bool) {
	a.t.Helper()
	result, err := a.CallTool(a.t.Context(), &mcp.CallToolParams{Name: tool, Arguments: args})
	if err != nil {
		a.t.Fatalf("%s: %v", tool, err)
	}
	return result.Content[0].(*mcp.TextContent).Text, result.IsError
}

func (a *assistant) call(tool string, args toolArgs) (answer toolAnswer) {
	a.t.Helper()
	text, refused := a.try(tool, args)
	if refused || json.Unmarshal([]byte(text), &answer) != nil {
		a.t.Fatalf("%s %v: %s", tool, args, text)
	}
	a.called = append(a.called, tool)
	return answer
}

func (a *assistant) refused(tool string, args toolArgs, why string) {
	a.t.Helper()
	if text, refused := a.try(tool, args); !refused || !strings.Contains(text, why) {
		a.t.Errorf("%s %v: got %q, want a refusal with %q", tool, args, text, why)
	}
}

func (a *assistant) open() string {
	a.t.Helper()
	return a.call("open_sandbox", toolArgs{"image": harness.Busybox}).Sandbox
}

func (a *assistant) run(box, command string) toolAnswer {
	a.t.Helper()
	return a.call("run_command", toolArgs{"sandbox": box, "command": command})
}

// sleep returns while a call runs a command that takes 10 minutes.
func (a *assistant) sleep(ctx context.Context, box string) (runs func() bool) {
	a.t.Helper()
	go a.CallTool(ctx, &mcp.CallToolParams{Name: "run_command",
		Arguments: toolArgs{"sandbox": box, "command": "echo $$ >/tmp/pid; exec sleep 600", "timeout_seconds": 600}})
	runs = func() bool { return a.run(box, "kill -0 $(cat /tmp/pid)").ExitCode == 0 }
	harness.Within(a.t, time.Minute, "the command runs", runs)
	return runs
}

func TestMCPCallsEveryTool(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	a := c.assistant(t)
	box := a.open()

	a.call("write_file", toolArgs{"sandbox": box, "path": "/tmp/w/a.sh", "content": "cat; cp in out; echo ä >&2; exit 3"})
	a.call("write_file", toolArgs{"sandbox": box, "path": "/tmp/w/in", "content": "/wA=", "encoding": "base64"})
	got := a.call("run_command", toolArgs{"sandbox": box, "command": "sh a.sh", "workdir": "/tmp/w", "stdin": "hi"})
	if got.ExitCode != 3 || got.Stdout != "hi" || got.Stderr != "ä\n" {
		t.Errorf("the script: %+v", got)
	}
	if got := a.call("read_file", toolArgs{"sandbox": box, "path": "/tmp/w/out"}); got.Content != "/wA=" || got.Encoding != "base64" {
		t.Errorf("the file: %+v", got)
	}
	if got := a.call("list_directory", toolArgs{"sandbox": box, "path": "/tmp/w"}).Entries; len(got) != 3 || got[0].Name != "a.sh" || got[0].Type != "file" {
		t.Errorf("the directory: %+v", got)
	}
	if got := a.call("run_command", toolArgs{"image": harness.Busybox, "command": "test -e /tmp/w || echo fresh"}); got.Stdout != "fresh\n" {
		t.Errorf("a fresh container: %+v", got)
	}
	a.run(box, "sleep 300 >/tmp/log 2>&1 & echo $! >/tmp/pid")
	if got := a.run(box, "kill $(cat /tmp/pid)"); got.ExitCode != 0 {
		t.Errorf("the background process has not outlived its command: %+v", got)
	}

	got = a.run(box, "mkdir /tmp/many; cd /tmp/many; touch $(seq 600); head -c 3000000 /dev/zero; echo end")
	if len(got.Stdout) != 16<<10 || !strings.HasSuffix(got.Stdout, "end\n") || got.StdoutOmitted != 3000004-16<<10 {
		t.Errorf("of long output, %d bytes are shown and %d are omitted", len(got.Stdout), got.StdoutOmitted)
	}
	if got := a.call("list_directory", toolArgs{"sandbox": box, "path": "/tmp/many"}); len(got.Entries) != 500 || got.OmittedEntries != 100 {
		t.Errorf("of a long directory, %d entries are shown and %d are omitted", len(got.Entries), got.OmittedEntries)
	}
	if got := a.call("run_command", toolArgs{"sandbox": box, "command": "sleep 300", "timeout_seconds": 1}); !got.TimedOut {
		t.Errorf("a command beyond its timeout: %+v", got)
	}

	a.call("close_sandbox", toolArgs{"sandbox": box})
	if got := c.Await(t, box, time.Minute); got.Outcome != api.OutcomeCancelled {
		t.Errorf("the closed sandbox has ended as %s", got.Outcome)
	}
	listed := 0
	for tool, err := range a.Tools(t.Context(), nil) {
		if listed++; err != nil || !slices.Contains(a.called, tool.Name) {
			t.Fatalf("this test has not called %v: %v", tool, err)
		}
	}
	if listed != 6 {
		t.Errorf("%d tools are listed, want 6", listed)
	}
}

func TestMCPRefusesWhatItsUserHasNotAllowed(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	a := c.assistant(t, "--image", harness.Busybox, "--max-sandboxes", "1")
	a.refused("open_sandbox", toolArgs{"network": true}, "--network egress")
	a.refused("run_command", toolArgs{"network": true, "command": "true"}, "--network egress")
	a.refused("open_sandbox", toolArgs{"image": "ecs-test/other"}, "only these images")
	a.call("run_command", toolArgs{"command": "true"}) // gives its place back

	box := a.open()
	if got := a.run(box, "ls /sys/class/net"); strings.Contains(got.Stdout, "eth") || c.Task(0, box).Spec.Network != "none" {
		t.Errorf("the sandbox has a network: %+v", got)
	}
	a.refused("open_sandbox", nil, box)
	a.refused("run_command", toolArgs{"sandbox": box, "network": true, "command": "true"}, "fixed")
	a.refused("read_file", toolArgs{"sandbox": box, "path": a.server.Path}, "ecsctl")

	other := c.assistant(t) // with the same key
	other.refused("run_command", toolArgs{"sandbox": box, "command": "true"}, "no open sandbox")
	other.refused("read_file", toolArgs{"sandbox": box, "path": "/etc/hosts"}, "no open sandbox")
	other.refused("write_file", toolArgs{"sandbox": box, "path": "/tmp/a", "content": ""}, "no open sandbox")
	other.refused("list_directory", toolArgs{"sandbox": box, "path": "/"}, "no open sandbox")
	other.refused("close_sandbox", toolArgs{"sandbox": box}, "no open sandbox")

	c.Cancel(t, 0, box)
	c.Await(t, box, time.Minute)
	a.refused("run_command", toolArgs{"sandbox": box, "command": "true"}, "open a new sandbox")
	a.open()
}

func TestMCPEndsWhatItHasStarted(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	for name, end := range map[string]func(a *assistant, box string) error{
		"end of input": func(a *assistant, _ string) error { return a.Close() },
		"SIGTERM during a call": func(a *assistant, box string) error {
			a.sleep(a.t.Context(), box)
			return a.server.Process.Signal(syscall.SIGTERM)
		},
	} {
		t.Run(name, func(t *testing.T) {
			a := c.assistant(t, "--idle-timeout", "5m")
			box := a.open()
			first := c.Task(0, box).Deadline
			if left := time.Until(first); left > 6*time.Minute {
				t.Errorf("a forgotten sandbox would live for %s", left)
			}

			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			runs := a.sleep(ctx, box)
			if moved := c.Task(0, box).Deadline.Sub(first); moved < 9*time.Minute {
				t.Errorf("a command that may take 10 minutes has moved the deadline by %s", moved)
			}
			cancel()
			harness.Within(t, time.Minute, "the cancelled call has killed its command", func() bool { return !runs() })

			if err := end(a, box); err != nil {
				t.Fatal(err)
			}
			if got := c.Await(t, box, time.Minute); got.Outcome != api.OutcomeCancelled {
				t.Errorf("the sandbox has ended as %s", got.Outcome)
			}
		})
	}
}
