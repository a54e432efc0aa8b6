//go:build full

package upgrade

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"ecs/proto/api"
	"ecs/proto/api/attach"
	"ecs/test/compat/hostlist"
	"ecs/test/compat/released/releases"
)

// A sandbox keeps its ecs-init and ecs-helper for as long as it runs, so the current agent and control
// node must work with those of a release. Without -all it takes only the latest release.
func TestASandboxKeepsItsOldHelper(t *testing.T) {
	from := slices.DeleteFunc(releases.All(), func(r releases.Release) bool { return slices.Contains(r.Lacks, "ecs-helper") })
	if !*everything {
		from = from[len(from)-1:]
	}
	for _, r := range from {
		t.Run(r.Number, func(t *testing.T) {
			old, fresh := withOldAgent(t, r), today(t)
			for _, runtime := range []string{"docker", "direct"} {
				t.Run(runtime, func(t *testing.T) {
					flags := []string{"--controls", "1", "--agents", "1", "--runtime", runtime}
					if hasLists(r) {
						flags = append(flags, "--set", "agent.hosts_dns="+hostlist.ServeNames(t, "127.0.0.1:0"))
					}
					upgradeUnderSandbox(t, start(t, old, flags...), r, fresh)
				})
			}
		})
	}
}

// hasLists reports whether the agent of a release enforces lists of hosts.
func hasLists(r releases.Release) bool { return r.LogVersion >= 8 }

// withOldAgent returns the current programs with the agent of a release. Its control node would take
// minutes to compile, and knows nothing about the commands of a sandbox.
func withOldAgent(t *testing.T, r releases.Release) programs {
	t.Helper()
	names := []string{"ecs-agent", "ecs-helper", "ecs-init"}
	old, err := builds.released(life, r, names...)
	must(t, "build the release's agent", err)
	mixed := today(t)
	for _, name := range names {
		must(t, "install "+name, errors.Join(os.Remove(mixed.path(name)), os.Link(old.path(name), mixed.path(name))))
	}
	return mixed
}

func upgradeUnderSandbox(t *testing.T, c *cluster, r releases.Release, fresh programs) {
	ctx, cancel := context.WithTimeout(life, stepWithin)
	defer cancel()
	client, err := c.Client()
	must(t, "make a client", err)
	defer client.Close()
	if nodes, err := client.Nodes(ctx); err != nil || len(nodes) != 1 || nodes[0].Version != r.Commit {
		t.Fatalf("got the agents %+v, want one of version %s: %v", nodes, r.Commit, err)
	}
	request := api.TaskRequest{Image: image}
	if hasLists(r) {
		request.Network, request.AllowHosts = "hosts", []string{"dropped.invalid"}
	}
	box, err := client.OpenSandbox(ctx, request)
	must(t, "open a sandbox", err)
	if hasLists(r) {
		_, err := box.SetAllowedHosts(ctx, []string{"listed.invalid"})
		must(t, "change the list of hosts", err)
	}
	must(t, "write a file", box.WriteFile(ctx, "/tmp/old/file", []byte("kept")))
	_, err = box.Run(ctx, api.ExecRequest{Command: []string{"httpd", "-p", "8080", "-h", "/tmp/old"}}) // it returns once it listens
	must(t, "start a server", err)
	for _, command := range []api.ExecRequest{
		{Name: "reader", Command: []string{"sh", "-c", "echo before; cat; exit 3"}, OpenStdin: true},
		{Name: "terminal", Command: []string{"sh", "-c", "read line; stty size"}, OpenStdin: true, TTY: true},
		{Name: "sleeper", Command: []string{"sleep", "600"}},
	} {
		_, err := box.Start(ctx, command)
		must(t, "start "+command.Name, err)
	}

	must(t, "upgrade the agent", c.agents()[0].replaceAgent(ctx, fresh))

	finishCommands(ctx, t, box)
	useFiles(ctx, t, box)
	if hasLists(r) {
		hostlist.Check(ctx, t, box, "listed.invalid", "dropped.invalid")
	}
	port, err := attach.Dial(ctx, client, box.ID(), 8080)
	must(t, "connect to the server", err)
	defer port.Close()
	_, err = io.WriteString(port, "GET /file HTTP/1.0\r\n\r\n")
	must(t, "ask the server", err)
	if answer, err := io.ReadAll(port); err != nil || !strings.HasSuffix(string(answer), "kept") {
		t.Errorf("the server answered %q, want the file: %v", answer, err)
	}
	must(t, "close the sandbox", box.Close(ctx))
	if task, err := client.Wait(ctx, box.ID()); err != nil || task.Outcome != api.OutcomeCancelled || len(task.Attempts) != 1 {
		t.Errorf("got the task %+v, want it cancelled in its first attempt: %v", task, err)
	}
}

// finishCommands uses the commands from before the upgrade, which only the old helper knows, and a new one.
func finishCommands(ctx context.Context, t *testing.T, box *api.Sandbox) {
	if running, err := box.Commands(ctx); err != nil || len(running) != 3 {
		t.Fatalf("got the commands %+v, want the 3 from before the upgrade: %v", running, err)
	}
	must(t, "send input", box.Input(ctx, "reader", 0, []byte("after"), true))
	must(t, "resize the terminal", box.Resize(ctx, "terminal", api.TerminalSize{Rows: 30, Cols: 100}))
	must(t, "type a line", box.Input(ctx, "terminal", 0, []byte("\n"), false))
	must(t, "send a signal", box.Signal(ctx, "sleeper", "TERM"))
	_, err := box.Start(ctx, api.ExecRequest{Name: "new", Command: []string{"sh", "-c", "echo $A $PWD $(id -u) $(cat) >&2"},
		Env: []string{"A=variable"}, Workdir: "/tmp", User: "1000", Stdin: new(api.NewContent([]byte("input")))})
	must(t, "start a new command", err)
	for name, want := range map[string]struct {
		output string
		code   int
	}{"reader": {"before\nafter", 3}, "terminal": {"30 100", 0}, "sleeper": {"", 143}, "new": {"variable /tmp 1000 input", 0}} {
		var output strings.Builder
		_, err := box.Follow(ctx, name, &output, &output)
		must(t, "follow "+name, err)
		ended, err := box.Wait(ctx, name)
		must(t, "wait for "+name, err)
		if got := strings.TrimSpace(output.String()); got != want.output || *ended.ExitCode != want.code {
			t.Errorf("%s printed %q and exited with %d, want %q and %d", name, got, *ended.ExitCode, want.output, want.code)
		}
	}
}

// useFiles copies the file from before the upgrade, and then reads, lists and removes the copy.
func useFiles(ctx context.Context, t *testing.T, box *api.Sandbox) {
	must(t, "write a file", box.WriteFile(ctx, "/tmp/new/other", nil))
	archive, err := box.Pack(ctx, "/tmp/old/file", false)
	must(t, "pack the file", err)
	defer archive.Close()
	must(t, "unpack the file", box.Unpack(ctx, "/tmp/new", func(w io.Writer) error {
		_, err := io.Copy(w, archive)
		return err
	}))
	file, err := box.ReadFile(ctx, "/tmp/new/file")
	must(t, "open the copy", err)
	defer file.Close()
	if content, err := io.ReadAll(file); err != nil || string(content) != "kept" {
		t.Errorf("the copy has %q, want kept: %v", content, err)
	}
	if entry, err := box.Stat(ctx, "/tmp/new/file"); err != nil || entry.Size != 4 {
		t.Errorf("got the entry %+v, want a size of 4: %v", entry, err)
	}
	must(t, "remove the copy", box.Remove(ctx, "/tmp/new/file"))
	if entries, err := box.ReadDir(ctx, "/tmp/new"); err != nil || len(entries) != 1 || entries[0].Path != "/tmp/new/other" {
		t.Errorf("got the entries %+v, want only /tmp/new/other: %v", entries, err)
	}
}

func must(t *testing.T, what string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}
