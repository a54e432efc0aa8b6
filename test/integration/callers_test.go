//go:build full

package integration

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// breakSaves is a command after which no save works, because layers give that name another meaning.
const breakSaves = "touch /.wh.x"

// says runs ecsctl, which must end with a status, and returns its output.
func (c *cluster) says(t *testing.T, status int, args ...string) (stdout, stderr string) {
	t.Helper()
	stdout, stderr, got := c.Ecsctl(args...)
	if got != status {
		t.Fatalf("ecsctl %q: got status %d, want %d:\n%s%s", args, got, status, stdout, stderr)
	}
	return strings.TrimSpace(stdout), stderr
}

// idle starts a sandbox that ends with the test.
func (c *cluster) idle(t *testing.T, args ...string) string {
	t.Helper()
	id, _ := c.says(t, 0, append([]string{"run", "-d", "--idle"}, args...)...)
	t.Cleanup(func() { c.Ecsctl("kill", id) })
	return id
}

func TestCallersHearOfFailingSaves(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	id := c.idle(t, "--save-every", "1s", harness.Busybox)

	// The command ends only when its caller has been warned.
	warnings := make(chan string, 10)
	box := c.Client(t, api.WithWarnings(func(text string) { warnings <- text })).Sandbox(id)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	started, err := box.Start(ctx, api.ExecRequest{Command: harness.Sh("read go; " + breakSaves + "; echo broken; cat"),
		OpenStdin: true})
	if err != nil {
		t.Fatal(err)
	}
	followed := make(chan error, 1)
	var output bytes.Buffer
	go func() {
		_, err := box.Follow(ctx, started.Name, &output, &output)
		followed <- err
	}()
	err = box.Input(ctx, started.Name, 0, []byte("\n"), false)
	select {
	case <-warnings:
	case <-ctx.Done():
	}
	err = errors.Join(err, box.Input(ctx, started.Name, 1, nil, true), <-followed)
	if err != nil || output.String() != "broken\n" || len(warnings) > 0 {
		t.Fatalf("got %q, %v and %d further warnings", &output, err, len(warnings))
	}

	for want, args := range map[string][]string{
		"hello": {"exec", id, "echo", "hello"},
		"":      {"cp", t.TempDir(), id + ":/tmp/copied"},
	} {
		stdout, stderr := c.says(t, 0, args...)
		if stdout != want || strings.Count(stderr, "warning: saving") != 1 || !strings.Contains(stderr, ".wh.x") {
			t.Errorf("ecsctl %s: got %q and %q", args[0], stdout, stderr)
		}
	}

	c.says(t, 0, "exec", id, "rm", "/.wh.x")
	harness.Within(t, time.Minute, "a save succeeds", func() bool { return c.Task(0, id).SaveError == "" })
	if _, stderr := c.says(t, 0, "exec", id, "true"); strings.Contains(stderr, "warning") {
		t.Errorf("after a good save: %s", stderr)
	}
}

func TestMCPTellsOfFailingSaves(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	a := c.assistant(t, "--save-every", "1s")
	a.stderr = "warning: saving"
	box := a.open()
	a.run(box, breakSaves)
	harness.Within(t, time.Minute, "a save fails", func() bool { return c.Task(0, box).SaveError != "" })
	if got := a.run(box, "echo hello"); got.Stdout != "hello\n" || !strings.Contains(got.Note, ".wh.x") {
		t.Errorf("got %+v", got)
	}
	got, err := a.CallTool(t.Context(), &mcp.CallToolParams{Name: "write_file",
		Arguments: toolArgs{"sandbox": box, "path": "/f", "content": "a"}})
	if err != nil || len(got.Content) != 2 || !strings.Contains(got.Content[1].(*mcp.TextContent).Text, ".wh.x") {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestAFailedStartCommandFailsAResumeAndAFork(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	origin := c.idle(t, "-e", "ECS_ON_START=test ! -e /broken", harness.Busybox)
	const image = api.StoredImagePrefix + "fails-later"
	c.says(t, 0, "commit", origin, image)
	t.Cleanup(func() { c.Ecsctl("images", "rm", image) })
	id := c.idle(t, image)
	fork, _ := c.says(t, 0, "fork", id)
	c.says(t, 0, "kill", fork)

	c.says(t, 0, "exec", id, "touch", "/broken")
	if stdout, stderr := c.says(t, 1, "fork", "--count", "2", id); stdout != "" || !strings.Contains(stderr, "code 1") {
		t.Errorf("fork: got %q and %q", stdout, stderr)
	}
	c.says(t, 0, "pause", id)
	_, err := c.Client(t).Sandbox(id).Resume(t.Context(), 0)
	if !errors.Is(err, &api.Problem{Code: api.CodeStartCommand}) || c.Task(0, id).Paused == nil {
		t.Errorf("Go: got %v", err)
	}
	_, header, body := c.Call(0, http.MethodPost, "/v2/tasks/"+id+"/resume?wait", nil)
	if p := harness.Problem(t, header, body); p.Code != api.CodeStartCommand || c.Task(0, id).Paused == nil {
		t.Errorf("HTTP: got %s", body)
	}
	c.says(t, 1, "resume", id)
	c.says(t, 0, "resume", "--ignore-start", id)
	harness.Within(t, time.Minute, "the start command has ended", func() bool {
		running, err := c.Client(t).Sandbox(id).Commands(t.Context())
		return err == nil && len(running) == 0
	})
	c.says(t, 0, "resume", "--deadline", "2h", id)
	c.says(t, 0, "exec", id, "rm", "/broken")
}

func TestALargeInputDoesNotStallAFollowedCommand(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	id := c.idle(t, harness.Busybox)
	box := c.Client(t).Sandbox(id)
	input := bytes.Repeat([]byte("0123456789abcde\n"), 4<<20/16)
	for script, want := range map[string][]byte{"cat": input, "head -c 3": input[:3]} {
		ctx, cancel := context.WithTimeout(t.Context(), 45*time.Second) // A command waits a minute for its reader.
		defer cancel()
		started, err := box.Start(ctx, api.ExecRequest{Command: harness.Sh(script), Stdin: new(api.NewContent(input)),
			AwaitReader: true})
		if err != nil {
			t.Fatal(err)
		}
		var got bytes.Buffer
		if _, err := box.Follow(ctx, started.Name, &got, io.Discard); err != nil || !bytes.Equal(got.Bytes(), want) {
			t.Errorf("%s: got %d bytes, %v", script, got.Len(), err)
		}
	}
	ecsctl := c.Command("exec", "-i", id, "cat")
	ecsctl.Stdin = bytes.NewReader(input)
	if got, err := ecsctl.Output(); err != nil || !bytes.Equal(got, input) {
		t.Errorf("ecsctl: got %d bytes, %v", len(got), err)
	}
}
