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
	t        *testing.T
	server   *exec.Cmd
	called   []string
	progress chan *mcp.ProgressNotificationParams // the first few
	stderr   string                               // a part of what the server must print; empty: nothing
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
	Running                                    bool
	CommandID                                  string `json:"command_id"`
	Error                                      api.CodeError
	Note, Shortage, URL                        string
	Processes                                  []struct {
		PID     int
		Command string
	}
}

func (c *cluster) assistant(t *testing.T, flags ...string) *assistant {
	t.Helper()
	server := exec.Command(filepath.Join(harness.Binaries, "ecsctl"), append([]string{"mcp", "--memory", "64MiB"}, flags...)...)
	var stderr bytes.Buffer
	server.Env, server.Stderr = c.Env(), &stderr
	transport := &mcp.CommandTransport{Command: server, TerminateDuration: time.Minute}
	progress := make(chan *mcp.ProgressNotificationParams, 2)
	options := &mcp.ClientOptions{ProgressNotificationHandler: func(_ context.Context, r *mcp.ProgressNotificationClientRequest) {
		select {
		case progress <- r.Params:
		default:
		}
	}}
	session, err := mcp.NewClient(&mcp.Implementation{Name: "test"}, options).Connect(t.Context(), transport, nil)
	if err != nil {
		t.Fatal(err)
	}
	a := &assistant{ClientSession: session, t: t, server: server, progress: progress}
	t.Cleanup(func() {
		err := session.Close()
		if err != nil || a.stderr == "" && stderr.Len() > 0 || !strings.Contains(stderr.String(), a.stderr) {
			t.Errorf("ecsctl mcp has ended with %v: %s", err, &stderr)
		}
	})
	return a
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
	a.run(box, "sleep 300 >/tmp/log 2>&1 &")
	if got = a.call("list_processes", toolArgs{"sandbox": box}); len(got.Processes) != 1 || !strings.Contains(got.Processes[0].Command, "sleep 300") {
		t.Fatalf("the background process has not outlived its command: %+v", got)
	}
	a.call("kill_process", toolArgs{"sandbox": box, "pid": got.Processes[0].PID})
	long := toolArgs{"command_id": a.call("run_command", toolArgs{"sandbox": box, "command": "sleep 300", "wait_seconds": 1}).CommandID}
	for _, tool := range []string{"stop_command", "wait_command", "stop_command"} {
		if got := a.call(tool, long); got.Running || got.ExitCode != 137 {
			t.Errorf("%s: %+v", tool, got)
		}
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

	if got = a.call("get_url", toolArgs{"sandbox": box, "port": 8000}); time.Until(c.Task(0, box).Deadline) < time.Hour {
		t.Errorf("the sandbox ends before its link: %+v", got)
	}
	a.run(box, serveHello)
	c.wantHello(t, got.URL)
	a.refused("get_url", toolArgs{"sandbox": box, "port": 65536}, "between 1 and 65535")
	a.refused("run_code", toolArgs{"sandbox": box, "code": "1"}, "Python")
	a.called = append(a.called, "run_code") // TestMCPRunsCodeAndShowsItsImages has an image for it

	if got := a.run(a.call("fork_sandbox", toolArgs{"sandbox": box}).Sandbox, "rm /tmp/w/out"); got.ExitCode != 0 {
		t.Errorf("the copy lacks a file: %+v", got)
	}
	if _, stderr, status := c.Ecsctl("pause", box); status != 0 {
		t.Fatal(stderr)
	}
	a.refused("run_command", toolArgs{"sandbox": box, "command": "true"}, "resume_sandbox")
	a.call("resume_sandbox", toolArgs{"sandbox": box})
	for _, first := range []bool{true, false} {
		if got := a.run(box, "ls /tmp/w/out"); got.ExitCode != 0 || strings.Contains(got.Note, "earlier processes") != first {
			t.Errorf("after a resume, got %+v, want the file, and a note only with the first command", got)
		}
	}

	harness.Signal(t, c.ContainerOf(t, box).Init, syscall.SIGKILL)
	harness.Within(t, time.Minute, "the loss pauses the sandbox", func() bool { return c.Task(0, box).Paused != nil })
	if _, stderr, status := c.Ecsctl("resume", box); status != 0 || !strings.Contains(stderr, "has lost its container") {
		t.Fatal(stderr)
	}
	if _, stderr, status := c.Ecsctl("commit", box, "lost"); status == 0 || !strings.Contains(stderr, "lost all changes") {
		t.Errorf("the first call after the resume has the status %d: %s", status, stderr)
	}
	if got := c.Task(0, box); !got.Rollback.Reported || got.Spec.SaveEvery == 0 {
		t.Errorf("got %+v, want a sandbox with periodic saves whose user knows of its rollback", got)
	}
	a.refused("run_command", toolArgs{"sandbox": box, "command": "true"}, "lost all changes since") // the assistant is told too
	a.run(box, "true")

	if got := a.call("close_sandbox", toolArgs{"sandbox": box}); !strings.Contains(got.Note, "keeps its files") {
		t.Errorf("closing a sandbox that the user has paused gives %+v", got)
	}
	harness.Within(t, time.Minute, "the sandbox is paused again", func() bool { return c.Task(0, box).Paused != nil })
	c.Ecsctl("kill", box)
	listed := 0
	for tool, err := range a.Tools(t.Context(), nil) {
		if listed++; err != nil || !slices.Contains(a.called, tool.Name) {
			t.Fatalf("this test has not called %v: %v", tool, err)
		}
	}
	if listed != 14 {
		t.Errorf("%d tools are listed, want 14", listed)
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
	other.refused("list_processes", toolArgs{"sandbox": box}, "no open sandbox")
	other.refused("kill_process", toolArgs{"sandbox": box, "pid": -1}, "no open sandbox")
	other.refused("get_url", toolArgs{"sandbox": box, "port": 80}, "no open sandbox")
	other.refused("run_code", toolArgs{"sandbox": box, "code": "1"}, "no open sandbox")
	other.refused("stop_command", toolArgs{"command_id": "c"}, "no command")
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

func TestMCPLeavesAPausedSandboxWhenItEnds(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	a := c.assistant(t)
	closed, box := a.open(), a.open()
	defer c.Ecsctl("kill", box)
	a.call("close_sandbox", toolArgs{"sandbox": closed})
	if got := c.Await(t, closed, time.Minute); got.Outcome != api.OutcomeCancelled {
		t.Errorf("the closed sandbox has ended as %s", got.Outcome)
	}
	if _, stderr, status := c.Ecsctl("pause", box); status != 0 {
		t.Fatal(stderr)
	}
	a.stderr = "ecsctl kill " + box
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	if got := c.Task(0, box); got.Paused == nil {
		t.Errorf("the sandbox is %s", got.Status())
	}
}

func TestMCPCutsBetweenCharacters(t *testing.T) {
	t.Parallel()
	a := sharedCluster(t).assistant(t)
	box := a.open()
	got := a.run(box, `yes 語 | head -n 30000 | tr -d '\n' | tee /tmp/f; cat /tmp/f >&2`)
	file := a.call("read_file", toolArgs{"sandbox": box, "path": "/tmp/f", "offset": 1})
	for name, text := range map[string]string{"stdout": got.Stdout, "stderr": got.Stderr, "the file": file.Content} {
		if text == "" || strings.Trim(text, "語") != "" {
			t.Errorf("%s is %.9q", name, text)
		}
	}
	if sum := got.StdoutOmitted + int64(len(got.Stdout)); sum != 90000 {
		t.Errorf("%d bytes are shown or omitted", sum)
	}
}

func TestMCPInAnExhaustedSandbox(t *testing.T) {
	t.Parallel()
	a := sharedCluster(t).assistant(t, "--memory", "256MiB")
	box := a.open()
	if got := a.run(box, "dd if=/dev/zero of=/dev/null bs=900M count=1"); got.ExitCode != 137 || !strings.Contains(got.Shortage, "256") {
		t.Errorf("a kill for memory: %+v", got)
	}
	if got := a.run(box, "echo kept >/tmp/f; while :; do sleep 300 >/dev/null 2>&1 & done"); !strings.Contains(got.Note, "kill_process") {
		t.Errorf("no process id is left: %+v", got)
	}
	listed := func() int { return len(a.call("list_processes", toolArgs{"sandbox": box}).Processes) }
	if n := listed(); n != 100 {
		t.Errorf("%d processes are listed", n)
	}
	a.call("kill_process", toolArgs{"sandbox": box, "pid": -1})
	harness.Within(t, time.Minute, "all processes have ended", func() bool { return listed() == 0 })
	if got := a.run(box, "cat /tmp/f"); got.Stdout != "kept\n" {
		t.Errorf("afterwards: %+v", got)
	}
}

func TestMCPAllowsRootsUsualStepsAsFarAsTheKeyDoes(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	const untar = "cd /tmp; touch f; tar cf a.tar --owner 1000 --group 1000 f; rm f; tar xf a.tar && stat -c %u f"
	const become = ` && chmod 600 f && echo x >f && python3 -c "import os; os.setgroups([]); os.setuid(1000); os.system('cat f')"`
	for _, want := range []struct {
		ceiling               []string
		command, stdout, note string
	}{
		{nil, untar + become, "1000\nx\n", ""},
		{[]string{"CHOWN", "FOWNER"}, untar + become, "1000\n", "DAC_OVERRIDE"},
		{[]string{}, untar, "", "--no-same-owner"},
	} {
		_, _, body := c.Call(0, "POST", "/v2/keys", api.KeyRequest{Role: "run", Name: "assistant", Ceilings: &api.Ceilings{Capabilities: want.ceiling}})
		key := harness.DecodeJSON[struct{ ID, Secret string }](t, body)
		a := (&cluster{c.WithKey(key.ID, key.Secret)}).assistant(t)
		got := a.call("run_command", toolArgs{"image": harness.Debian(t), "command": want.command})
		if got.Stdout != want.stdout || !strings.Contains(got.Note, want.note) {
			t.Errorf("with the ceiling %v: %+v", want.ceiling, got)
		}
	}
}
