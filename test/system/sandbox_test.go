//go:build full

package system

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/proto/api/attach"
	harness "ecs/test/harness/cluster"
)

// box is a running task that accepts commands.
type box struct {
	*api.Sandbox
	client *api.Client
}

// openBox starts a task in busybox, which is idle unless it has a command. It ends with the test.
func (c *cluster) openBox(t *testing.T, req api.TaskRequest, options ...api.Option) box {
	t.Helper()
	req.Image, req.Exec, req.Idle = cmp.Or(req.Image, harness.Busybox), true, req.Command == nil
	req.Resources.CPU = api.CPU(100)
	req.Isolation = cmp.Or(req.Isolation, os.Getenv("ECS_TEST_ISOLATION")) // make test-runtimes asks for gvisor
	client := c.Client(t, options...)
	b := box{client.Sandbox(c.Start(t, 0, req).ID), client}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := b.Kill(ctx); err != nil {
			t.Errorf("close the sandbox: %v", err)
		}
	})
	b.sh(t, "true")
	return b
}

// sh runs a script that must succeed, and returns its output.
func (b box) sh(t *testing.T, script string) string {
	t.Helper()
	return b.must(t, api.ExecRequest{Command: harness.Sh(script)})
}

func (b box) must(t *testing.T, req api.ExecRequest) string {
	t.Helper()
	got, err := b.Run(t.Context(), req)
	if err != nil {
		t.Fatalf("%q: %v", req.Command, err)
	}
	if *got.ExitCode != 0 {
		t.Fatalf("%q: exit code %d: %s%s", req.Command, *got.ExitCode, got.Stdout.Data, got.Stderr.Data)
	}
	return got.Stdout.Data
}

func (b box) start(t *testing.T, req api.ExecRequest) {
	t.Helper()
	if _, err := b.Start(t.Context(), req); err != nil {
		t.Fatalf("start %q: %v", req.Command, err)
	}
}

func (b box) read(ctx context.Context, path string) (string, error) {
	file, err := b.ReadFile(ctx, path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	text, err := io.ReadAll(file)
	return string(text), err
}

// refusedAs reports whether the service has refused a call with one of the codes.
func refusedAs(err error, codes ...api.Code) bool {
	var p *api.Problem
	return errors.As(err, &p) && slices.Contains(codes, p.Code)
}

// lastEndpoint is a transport that remembers which control node has answered last.
type lastEndpoint struct {
	next http.RoundTripper
	host atomic.Value
}

func (l *lastEndpoint) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := l.next.RoundTrip(r)
	if err == nil {
		l.host.Store(r.URL.Host)
	}
	return answer, err
}

func TestSandboxSurvivesEverythingButItsMachine(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "3", "--agents", "1", "--zones", "a")
	used := lastEndpoint{next: c.HTTP.Transport}
	// The lease has to outlast two elections and the agent's restart, because nothing waits for a renewal between them.
	// The client's patience has to outlast the lease, after which the task is known to be lost.
	b := c.openBox(t, api.TaskRequest{Lease: api.Duration(30 * time.Second)}, api.WithTransport(&used), api.WithPatience(2*time.Minute))
	if err := b.WriteFile(t.Context(), "/notes", []byte("kept")); err != nil {
		t.Fatal(err)
	}
	daemon := strings.TrimSpace(b.sh(t, `setsid sleep 1000 >/dev/null 2>&1 & echo $!`))
	b.start(t, api.ExecRequest{Name: "cat", Command: []string{"cat"}, OpenStdin: true})
	var sent, echoed bytes.Buffer
	followed := make(chan error, 1)
	go func() {
		_, err := b.Follow(t.Context(), "cat", &echoed, io.Discard)
		followed <- err
	}()

	once := api.ExecRequest{Name: "once", Command: harness.Sh("echo x >>/runs")}
	intact := func(when string) {
		t.Helper()
		if text, err := b.read(t.Context(), "/notes"); err != nil || text != "kept" {
			t.Fatalf("%s: the file has %q, %v", when, text, err)
		}
		b.must(t, once)
		if got := b.sh(t, "cat /runs; grep State /proc/"+daemon+"/status"); got != "x\nState:\tS (sleeping)\n" {
			t.Fatalf("%s: got %q, want one run of the repeated command, and the background process", when, got)
		}
		if err := b.Input(t.Context(), "cat", int64(sent.Len()), []byte(when), false); err != nil {
			t.Fatalf("%s: input: %v", when, err)
		}
		sent.WriteString(when)
	}
	intact("at first")

	leader := c.KillLeader(t)
	intact("without the leader")
	c.Restart(t, leader)
	harness.Within(t, time.Minute, "the control nodes agree", c.LedByOne)

	b.sh(t, "true")
	inUse := c.Nodes[slices.IndexFunc(c.Nodes, func(n harness.Node) bool { return strings.HasSuffix(n.HTTP, "/"+used.host.Load().(string)) })]
	harness.Signal(t, inUse.PID, syscall.SIGKILL)
	intact("without the control node in use")
	c.Restart(t, inUse)
	harness.Within(t, time.Minute, "the control nodes agree", c.LedByOne)

	harness.Signal(t, c.Agents()[0].PID, syscall.SIGKILL)
	c.Restart(t, c.Agents()[0])
	intact("with a new agent")

	if err := b.Input(t.Context(), "cat", int64(sent.Len()), nil, true); err != nil {
		t.Fatal(err)
	}
	if err := <-followed; err != nil || echoed.String() != sent.String() {
		t.Errorf("the reader of a command got %q, %v, want %q", echoed.String(), err, sent.String())
	}

	machine := victim{Container: c.ContainerOf(t, b.ID()), agent: c.Agents()[0]}
	both(killAgent, killInit)(t, machine)
	_, err := b.Run(t.Context(), api.ExecRequest{Command: []string{"true"}})
	if !refusedAs(err, api.CodeNotRunning) || !strings.Contains(err.Error(), "lost") {
		t.Errorf("without the machine: got %v, want to be told that it was lost", err)
	}
}

// auditLog restarts the only control node with an audit log, and returns the name of that file.
func (c *cluster) auditLog(t *testing.T) string {
	t.Helper()
	file, config := filepath.Join(c.Dir, "audit.jsonl"), filepath.Join(c.Dir, c.Nodes[0].Name, "config.yaml")
	settings, err := os.ReadFile(config)
	if err == nil {
		err = os.WriteFile(config, fmt.Appendf(settings, "audit_log: %s\n", file), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	harness.Signal(t, c.Nodes[0].PID, syscall.SIGKILL)
	c.Restart(t, c.Nodes[0])
	harness.Within(t, time.Minute, "the control node leads", c.LedByOne)
	return file
}

// audited reports whether the audit log has a call of that key, which was refused or not.
func audited(t *testing.T, file, key, method, path string, refused bool) bool {
	text, _ := os.ReadFile(file) // it may not exist yet
	for line := range bytes.Lines(text[:bytes.LastIndexByte(text, '\n')+1]) {
		r := harness.DecodeJSON[struct {
			Who, Method, Path string
			Status            int
		}](t, line)
		if r.Who == key && r.Method == method && r.Path == path && r.Status >= 400 == refused {
			return true
		}
	}
	return false
}

func TestSandboxServesOnlyItsKeyAndIsAudited(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a")
	log, ctx := c.auditLog(t), t.Context()
	owner := &cluster{c.withNewKey(t, "run")}
	b := owner.openBox(t, api.TaskRequest{})
	b.sh(t, "mkdir /www; echo page >/www/index.html; httpd -p 8000 -h /www")
	b.start(t, api.ExecRequest{Name: "cat", Command: []string{"cat"}, OpenStdin: true})
	closed := func(opened io.Closer, err error) error {
		if err != nil {
			return err
		}
		_ = opened.Close() // only the answer matters
		return nil
	}
	calls := []struct {
		method, path string
		audited      bool // also if it succeeds
		do           func(box) error
	}{
		{"POST", "exec", true, func(b box) error { _, err := b.Run(ctx, api.ExecRequest{Command: []string{"true"}}); return err }},
		{"GET", "exec", false, func(b box) error { _, err := b.Commands(ctx); return err }},
		{"POST", "exec/cat/input", false, func(b box) error { return b.Input(ctx, "cat", 0, []byte("x"), false) }},
		{"POST", "exec/cat/signal", true, func(b box) error { return b.Signal(ctx, "cat", "KILL") }},
		{"GET", "exec/cat", false, func(b box) error { _, err := b.Wait(ctx, "cat"); return err }},
		{"GET", "exec/cat/output", false, func(b box) error { _, err := b.Follow(ctx, "cat", io.Discard, io.Discard); return err }},
		{"GET", "processes", false, func(b box) error { _, err := b.Processes(ctx); return err }},
		{"POST", "processes/-1/signal", true, func(b box) error { return b.SignalProcess(ctx, api.AllProcesses, "CONT") }},
		{"PUT", "file", true, func(b box) error { return b.WriteFile(ctx, "/f", nil) }},
		{"GET", "file", true, func(b box) error { return closed(b.ReadFile(ctx, "/f")) }},
		{"GET", "stat", false, func(b box) error { _, err := b.Stat(ctx, "/f"); return err }},
		{"GET", "directory", false, func(b box) error { _, err := b.ReadDir(ctx, "/www"); return err }},
		{"GET", "archive", true, func(b box) error { return closed(b.Pack(ctx, "/www", false)) }},
		{"PUT", "archive", true, func(b box) error { return b.Unpack(ctx, "/www", tarWith()) }},
		{"DELETE", "file", true, func(b box) error { return b.Remove(ctx, "/f") }},
		{"GET", "ports/8000", true, func(b box) error { return closed(attach.Dial(ctx, b.client, b.ID(), 8000)) }},
	}
	for _, role := range []string{"run", "operate", "admin", "owner"} { // the owner's calls change the sandbox
		caller := owner
		if role != "owner" {
			caller = &cluster{c.withNewKey(t, role)}
		}
		client := caller.Client(t)
		for _, call := range calls {
			what := fmt.Sprintf("%s %s as %s", call.method, call.path, role)
			err := call.do(box{client.Sandbox(b.ID()), client})
			if caller == owner && err != nil || caller != owner && !refusedAs(err, api.CodeNotFound, api.CodeForbidden) {
				t.Errorf("%s: got %v", what, err)
			} else if call.audited {
				harness.Within(t, 10*time.Second, "the audit log has "+what, func() bool {
					return audited(t, log, caller.Key, call.method, "/v2/tasks/"+b.ID()+"/"+call.path, caller != owner)
				})
			}
		}
	}
	if err := b.RevokeLinks(ctx); err != nil {
		t.Fatal(err)
	}
	harness.Within(t, 10*time.Second, "the audit log has the revocation of the links", func() bool {
		return audited(t, log, owner.Key, "DELETE", "/v2/tasks/"+b.ID()+"/links", false)
	})
}
