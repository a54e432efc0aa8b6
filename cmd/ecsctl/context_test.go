package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/cmd/ecsctl/contexts"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/internal/pki/clusterfiles"
	"ecs/proto/api"
)

// inHome returns an invocation with a directory for settings and no variables for a cluster.
func inHome(home string, env ...string) *clitest.Invocation {
	return invoke(nil, append([]string{"XDG_CONFIG_HOME=" + home, "ECS_KEY=", "ECS_SECRET="}, env...)...)
}

func TestContexts(t *testing.T) {
	s, home := clitest.NewService(t), t.TempDir()
	run := func(want string, status int, env []string, args ...string) {
		t.Helper()
		i := inHome(home, env...)
		if got := i.Run(args); got != status || !strings.Contains(i.Out.String()+i.Err.String(), want) {
			t.Errorf("%v: got status %d, %s%s, want %d and %q", args, got, i.Out, i.Err, status, want)
		}
	}
	run("context use NAME", cli.ExitUsage, nil, "nodes", "ls")
	run("", 0, []string{"ECS_ENDPOINT=" + s.URL, "ECS_KEY=k", "ECS_SECRET=s"}, "context", "add", "one")
	run("node-name", 0, nil, "nodes", "ls")
	info, err := os.Stat(home + "/ecs/contexts.yaml")
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got %v, %v, want a file for its owner only", info, err)
	}
	credentials := home + "/credentials"
	if err := os.WriteFile(credentials, []byte("k:s\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	run("", 0, nil, "context", "add", "two", "--endpoint", s.URL, "--credentials", credentials)
	run("node-name", 0, nil, "nodes", "ls")
	run("already", cli.ExitUsage, nil, "context", "add", "two", "--credentials", credentials)
	run("no context three", cli.ExitUsage, nil, "context", "use", "three")
	run("", 0, nil, "context", "use", "one")
	run("*        one", 0, nil, "context", "ls")

	other := clitest.NewService(t) // flags and variables count more, and the secret never goes to another cluster
	run("are required", cli.ExitUsage, []string{"ECS_ENDPOINT=" + other.URL}, "nodes", "ls")
	run("check ECS_KEY", cli.ExitFailed, []string{"ECS_KEY=k", "ECS_SECRET=wrong", "ECS_CONTEXT=one"}, "nodes", "ls")
	run("node-name", 0, []string{"ECS_ENDPOINT=" + other.URL}, "nodes", "ls", "--context", "one", "--endpoint", s.URL)
	run("node-name", 0, []string{"ECS_ENDPOINT=http://127.0.0.1:1", "ECS_KEY=k", "ECS_SECRET=wrong"}, "nodes", "ls", "--context", "one")

	i := inHome(home)
	if i.Run([]string{"context", "show"}); strings.Contains(i.Out.String(), "Secret") || !strings.Contains(i.Out.String(), s.URL) {
		t.Errorf("got %s, want it without the secret", i.Out)
	}
	run("", 0, nil, "context", "rm", "one", "two")
	run("context use NAME", cli.ExitUsage, nil, "nodes", "ls")
	if left, err := os.ReadDir(home + "/ecs"); err == nil {
		t.Errorf("the last context has left %v", left)
	}
}

func TestContextOfADevCluster(t *testing.T) {
	s, home := clitest.NewService(t), t.TempDir()
	i := inHome(home)
	current := func(want string) {
		t.Helper()
		if f, err := cli.ReadContexts(i.Vars); err != nil || f.Current != want {
			t.Errorf("got %+v, %v, want %q as the current context", f, err, want)
		}
	}
	if status := inHome(home, "ECS_ENDPOINT="+s.URL, "ECS_KEY=k", "ECS_SECRET=s").Run([]string{"context", "add", "production"}); status != 0 {
		t.Fatalf("context add: got status %d", status)
	}
	current("production")
	for _, c := range []struct{ dir, want string }{{"/a", "dev"}, {"/b", "dev-2"}, {"/a", "dev"}, {"/a", "dev"}} {
		if name, err := contexts.SaveDev(i.Env, cli.Context{Dir: c.dir, Endpoints: []string{s.URL}, Key: "k", Secret: "s"}); err != nil || name != c.want {
			t.Errorf("%s: got %s, %v, want %s", c.dir, name, err, c.want)
		}
		current(c.want)
	}
	if err := contexts.ForgetDev(i.Env, "/b"); err != nil {
		t.Error(err)
	}
	current("dev")
	gone := inHome(home)
	client, err := gone.Target.Client()
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	s.Close()
	api.WithPatience(0)(client) // it would try for 20 s
	_, err = client.Nodes(t.Context())
	if got := gone.Target.Remedy(err); !strings.Contains(got, "context dev:") || !strings.Contains(got, "context use NAME") {
		t.Errorf("got %q, want the context and how to choose another", got)
	}
	if err := contexts.ForgetDev(i.Env, "/a"); err != nil {
		t.Error(err)
	}
	current("production")
}

// Scripts on a control node set only the key and its secret.
func TestAKeyWithoutAnAddressIsForThisMachine(t *testing.T) {
	s, home := clitest.NewService(t), t.TempDir()
	if i := inHome(home, "ECS_ENDPOINT="+s.URL, "ECS_KEY=k", "ECS_SECRET=s"); i.Run([]string{"context", "add", "one"}) != 0 {
		t.Fatal(i.Err)
	}
	urls, key, secret, _, err := inHome(home, "ECS_KEY=a", "ECS_SECRET=b").Target.Access()
	if err != nil || len(urls) != 1 || urls[0] != cli.DefaultEndpoint || key != "a" || secret != "b" {
		t.Errorf("got %v, %s, %s, %v, want the default endpoint", urls, key, secret, err)
	}
}

func TestAContextFindsItsAuthorityFromAnyDirectory(t *testing.T) {
	home := t.TempDir()
	t.Chdir(home)
	if _, err := clusterfiles.Init("ca", "test", time.Now()); err != nil {
		t.Fatal(err)
	}
	relative := filepath.Join("ca", clusterfiles.CACert)
	i := inHome(home, "ECS_ENDPOINT=https://127.0.0.1:1", "ECS_KEY=k", "ECS_SECRET=s", "ECS_CA_CERT="+relative)
	if status := i.Run([]string{"context", "add", "one"}); status != 0 {
		t.Fatalf("got status %d: %s", status, i.Err)
	}
	saved, err := os.ReadFile(filepath.Join(home, "ecs/contexts.yaml"))
	if want := filepath.Join(home, relative); err != nil || !strings.Contains(string(saved), want) {
		t.Errorf("got %s and %v, want the path %s", saved, err, want)
	}
}
