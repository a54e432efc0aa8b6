package life

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	internalgce "ecs/internal/gce"
	"ecs/ops/gce"
	gcefake "ecs/test/fake/gce"
)

// runnerVariable makes the test program a run that waits to be interrupted. Its value is the directory of the run.
const runnerVariable = "LIFE_TEST_RUN_IN"

// TestMain lets the test program play ecsctl, which would take long to build, and a run that gets signals.
func TestMain(m *testing.M) {
	var err error
	switch {
	case filepath.Base(os.Args[0]) == "ecsctl":
		err = playEcsctl(os.Args[1:])
	case os.Getenv(runnerVariable) != "":
		err = playRun(os.Getenv(runnerVariable))
	default:
		os.Exit(m.Run())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// playEcsctl really removes a cluster. Otherwise it prints its arguments and its key.
func playEcsctl(args []string) error {
	if args[1] != "remove" {
		fmt.Printf("the answer to %s with the key %q\n", strings.Join(args[:2], " "), os.Getenv("ECS_KEY"))
		return nil
	}
	d, err := gce.Read(args[len(args)-1])
	if err != nil {
		return err
	}
	clients, err := gce.NewClients(context.Background(), d.Project)
	if err != nil {
		return err
	}
	return gce.New(clients, d, func(line string) { fmt.Println(line) }).Remove(context.Background(), false)
}

func playRun(dir string) error {
	ctx, stop := Interruptible()
	defer stop()
	c, err := testCluster(dir, os.Stdout)
	if err != nil {
		return err
	}
	return c.run(ctx, linkEcsctl, []Step{creation, {Name: "wait", Do: func(c *Cluster, ctx context.Context) error {
		for tick := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-tick {
			c.Say("waiting")
		}
		return ctx.Err()
	}}})
}

func testCluster(dir string, out io.Writer) (*Cluster, error) {
	c, err := newCluster(Options{Dir: dir, Out: out, Timeout: time.Minute,
		Project: "demo-project", Region: "europe-west1", NAT: true})
	if err == nil {
		c.pause = 0
	}
	return c, err
}

func linkEcsctl(c *Cluster, _ context.Context) error {
	self, err := os.Executable()
	return errors.Join(err, os.Symlink(self, c.file("ecsctl")))
}

// creation makes all resources of a cluster, whose machines are only records.
var creation = Step{Name: "create", Do: func(c *Cluster, ctx context.Context) error {
	for _, name := range []string{"ecs-agent", "ecs-control", "ecsctl"} {
		if err := os.WriteFile(c.file(name+"_1.0_amd64.deb"), []byte(name), 0o600); err != nil {
			return err
		}
	}
	packages, err := gce.FindPackages(c.dir)
	if err == nil {
		_, err = c.manager.Create(ctx, packages, false)
	}
	return err
}}

func serve(t *testing.T, config gcefake.Config) *gcefake.Server {
	fake, err := gcefake.New(config)
	must(t, err)
	t.Cleanup(fake.Close)
	server := httptest.NewServer(fake)
	t.Cleanup(server.Close)
	t.Setenv(internalgce.EndpointVariable, server.URL)
	return fake
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantEmpty(t *testing.T, fake *gcefake.Server) {
	t.Helper()
	if left := append(fake.Leftovers(), fake.Violations()...); len(left) > 0 {
		t.Errorf("these resources are left, or these requests were invalid:\n%s", strings.Join(left, "\n"))
	}
}

// wantReport returns the report of the only run in dir.
func wantReport(t *testing.T, dir string, parts ...string) string {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(dir, "*", "report.txt"))
	if len(files) != 1 {
		t.Fatalf("got the reports %v, want one", files)
	}
	text, err := os.ReadFile(files[0])
	must(t, err)
	for _, part := range parts {
		if !bytes.Contains(text, []byte(part)) {
			t.Errorf("the report does not say %q:\n%s", part, text)
		}
	}
	return string(text)
}

// runCommandOf runs the command for the removal that a report has.
func runCommandOf(t *testing.T, report string) {
	t.Helper()
	_, rest, _ := strings.Cut(report, "with:\n\n")
	line, _, _ := strings.Cut(rest, "\n")
	if !strings.Contains(line, internalgce.EndpointVariable) {
		t.Fatalf("the command %q does not name the fake", line)
	}
	if out, err := exec.Command("sh", "-c", line).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", line, err, out)
	}
}

func TestTheClusterIsRemovedHoweverAStepEnds(t *testing.T) {
	const logs = "the answer to dep logs"
	for name, test := range map[string]struct {
		do   func() error
		want []string
	}{
		"success": {func() error { return nil }, []string{"PASSED. Nothing", "left out", "(for a reason)", "Go: go"}},
		"failure": {func() error { return errors.New("wrong") },
			[]string{"FAILED. Nothing", "step: wrong", "not reached", logs}},
		"panic": {func() error { panic("wrong") }, []string{"FAILED. Nothing", "step: panic: wrong", logs}},
	} {
		t.Run(name, func(t *testing.T) {
			fake, dir := serve(t, gcefake.Config{}), t.TempDir()
			c, err := testCluster(dir, io.Discard)
			must(t, err)
			err = c.run(t.Context(), linkEcsctl, []Step{creation,
				{Name: "step", Do: func(*Cluster, context.Context) error { return test.do() }},
				{Name: "omitted", Omitted: "for a reason"},
				{Name: "last", Do: func(*Cluster, context.Context) error { return nil }}})
			if (err == nil) != (name == "success") {
				t.Errorf("got %v", err)
			}
			wantEmpty(t, fake)
			wantReport(t, dir, test.want...)
			if files, _ := os.ReadDir(c.dir); len(files) != 1 {
				t.Errorf("got the files %v, want only the report", files)
			}
		})
	}
}

func TestTheClusterIsRemovedAfterATimeout(t *testing.T) {
	fake, dir := serve(t, gcefake.Config{}), t.TempDir()
	c, err := testCluster(dir, io.Discard)
	must(t, err)
	c.options.Timeout = time.Second
	hang := func(_ *Cluster, ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	}
	if err := c.run(t.Context(), linkEcsctl, []Step{creation, {Name: "hang", Do: hang}}); err == nil {
		t.Error("the run has passed")
	}
	wantEmpty(t, fake)
	wantReport(t, dir, "timed out after 1s", "FAILED. Nothing")
}

func TestTheClusterIsRemovedHoweverTheProgramIsEnded(t *testing.T) {
	signals := map[string]syscall.Signal{"Ctrl-C": syscall.SIGINT, "hangup": syscall.SIGHUP, "kill": syscall.SIGTERM,
		"kill -9": syscall.SIGKILL, "closed pipe": 0}
	for name, signal := range signals {
		t.Run(name, func(t *testing.T) {
			// As a terminal does, send the signal to the whole group. Every request of the removal brings another one.
			var group atomic.Int64
			send := func(*http.Request) {
				if id := int(group.Load()); id != 0 {
					_ = syscall.Kill(-id, signal) // After SIGKILL there is no group.
				}
			}
			fake, dir := serve(t, gcefake.Config{After: send}), filepath.Join(t.TempDir(), "a person's files")
			cmd := exec.Command(os.Args[0])
			cmd.Env = append(os.Environ(), runnerVariable+"="+dir)
			cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
			out, err := cmd.StdoutPipe()
			must(t, err)
			must(t, cmd.Start())
			for lines := bufio.NewScanner(out); lines.Scan(); {
				if !strings.HasSuffix(lines.Text(), "waiting") {
					continue
				}
				if signal == 0 {
					must(t, out.Close())
					break
				}
				group.Store(int64(cmd.Process.Pid))
				send(nil)
			}
			group.Store(0)
			if err := cmd.Wait(); err == nil {
				t.Error("the run has passed")
			}
			if signal == syscall.SIGKILL {
				runCommandOf(t, wantReport(t, dir, "The run has not ended"))
			} else if report := wantReport(t, dir, "INTERRUPTED", "FAILED. Nothing"); strings.Contains(report, "Trying again") {
				t.Errorf("the removal was disturbed:\n%s", report)
			}
			wantEmpty(t, fake)
		})
	}
}

// An ecsctl that claims success must not be believed.
func TestLeftoversFailTheRun(t *testing.T) {
	fake, dir := serve(t, gcefake.Config{}), t.TempDir()
	c, err := testCluster(dir, io.Discard)
	must(t, err)
	lie := func(c *Cluster, _ context.Context) error {
		return os.WriteFile(c.file("ecsctl"), []byte("#!/bin/sh\n"), 0o700)
	}
	if err := c.run(t.Context(), lie, []Step{creation}); err == nil {
		t.Error("the run has passed")
	}
	report := wantReport(t, dir, "FAILED. THE CLUSTER MAY STILL COST MONEY")

	// The lists find every resource that the fake has.
	found, err := c.leftovers(t.Context())
	must(t, err)
	resources := func(all []string, role string) (n int) {
		for _, one := range all {
			if !strings.HasPrefix(one, role) {
				n++
			}
		}
		return n
	}
	got, want := resources(found, "role of "), resources(fake.Leftovers(), "roles/")
	if got != want || len(found) != got+2 {
		t.Errorf("the lists have %q, want the roles of two accounts and %q", found, fake.Leftovers())
	}

	must(t, errors.Join(os.Remove(c.file("ecsctl")), linkEcsctl(c, t.Context())))
	runCommandOf(t, report)
	wantEmpty(t, fake)
}

func TestAnExistingClusterIsLeftAlone(t *testing.T) {
	fake := serve(t, gcefake.Config{})
	t.Setenv("ECS_KEY", "of the existing cluster")
	existing, err := testCluster(t.TempDir(), io.Discard)
	must(t, err)
	must(t, existing.look(t.Context()))
	must(t, creation.Do(existing, t.Context()))
	before := fmt.Sprint(fake.Leftovers())

	dir := t.TempDir()
	other, err := testCluster(dir, io.Discard)
	must(t, err)
	use := Step{Name: "use", Do: func(c *Cluster, ctx context.Context) error {
		return c.Expect(ctx, `with the key ""`, []string{"nodes", "ls"})
	}}
	must(t, other.run(t.Context(), linkEcsctl, []Step{creation, use}))
	if err := existing.run(t.Context(), linkEcsctl, nil); err == nil || !strings.Contains(err.Error(), "is in use") {
		t.Errorf("a run with the name of the existing cluster: got %v, want a refusal", err)
	}
	if after := fmt.Sprint(fake.Leftovers()); after != before {
		t.Errorf("the project has %s, want %s", after, before)
	}
}

func TestTheReportHasNoSecrets(t *testing.T) {
	serve(t, gcefake.Config{})
	dir := t.TempDir()
	c, err := testCluster(dir, io.Discard)
	must(t, err)
	const secret = "SecretSecretSecretSecret"
	forms := []string{"Authorization: Bearer " + secret, "ya29.a0-" + secret, "1//0g" + secret, "eyJhbGci." + secret + ".c2ln",
		"AGE-SECRET-KEY-1" + secret, "-----BEGIN EC PRIVATE KEY-----\n" + secret + "\n-----END EC PRIVATE KEY-----",
		strings.Repeat("5ec2e7", 6), "InTheFileOfTheKey"}
	leak := func(c *Cluster, ctx context.Context) error {
		text := strings.Join(forms, "\n")
		c.Say("before\n%s\nafter", text)
		must(t, os.WriteFile(c.Local().KeyFile, []byte("key:InTheFileOfTheKey\n"), 0o600))
		return errors.New(text)
	}
	if err := c.run(t.Context(), linkEcsctl, []Step{{Name: "leak", Do: leak}}); err == nil {
		t.Error("the run has passed")
	}
	report := wantReport(t, dir, "before\n", "\nafter", "You can send this report")
	for _, part := range []string{secret, "5ec2e7", "InTheFileOfTheKey"} {
		if strings.Contains(report, part) {
			t.Errorf("the report has %s:\n%s", part, report)
		}
	}
}
