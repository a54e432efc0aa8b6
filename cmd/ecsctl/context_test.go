package main

import (
	"os"
	"path/filepath"
	"slices"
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
	run("context one was ignored", cli.ExitUsage, []string{"ECS_ENDPOINT=" + other.URL}, "nodes", "ls")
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

func TestAKeyWithoutAnAddressIsForTheCurrentContext(t *testing.T) {
	s, home := clitest.NewService(t), t.TempDir()
	key := []string{"ECS_KEY=k", "ECS_SECRET=s"}
	urls, _, _, _, err := inHome(home, key...).Target.Access()
	if err != nil || !slices.Equal(urls, []string{cli.DefaultEndpoint}) {
		t.Errorf("without a context: got %v, %v, want the default endpoint", urls, err)
	}
	if _, err := clusterfiles.Init(home+"/ca", "test", time.Now()); err != nil {
		t.Fatal(err)
	}
	authority := filepath.Join(home, "ca", clusterfiles.CACert)
	add := []string{"context", "add", "one", "--endpoint", s.URL, "--ca-cert", authority, "--credentials", home + "/missing"}
	if i := inHome(home); i.Run(add) != 0 {
		t.Fatal(i.Err)
	}
	withFlags := inHome(home)
	withFlags.Target.Key, withFlags.Target.Secret = "k", "s"
	for _, i := range []*clitest.Invocation{withFlags, inHome(home, key...)} {
		urls, key, _, roots, err := i.Target.Access()
		if err != nil || !slices.Equal(urls, []string{s.URL}) || key != "k" || roots == nil {
			t.Errorf("got %v, %s, %v, want the context's address and its authority", urls, key, err)
		}
	}
}

func TestAContextIsUsedForEverySpellingOfItsEndpoints(t *testing.T) {
	home := t.TempDir()
	add := []string{"context", "add", "one", "--endpoint", "http://a/,https://B.example:443/ecs,http://[::1]:8448"}
	if i := inHome(home, "ECS_KEY=k", "ECS_SECRET=s"); i.Run(add) != 0 {
		t.Fatal(i.Err)
	}
	for endpoint, want := range map[string]bool{
		"http://a": true, "a": true, "HTTP://A:80//": true, "https://b.example/ecs/, a": true, "[::1]:8448/": true,
		"https://a": false, "a:443": false, "a,c": false, "https://b.example": false, "https://b.example/ECS": false,
		"[::1]": false, "a@c": false,
	} {
		if _, key, _, _, err := inHome(home, "ECS_ENDPOINT="+endpoint).Target.Access(); (key == "k") != want {
			t.Errorf("%s: got the key %q and %v, want the context's key: %v", endpoint, key, err, want)
		}
	}
}

func TestAnUnusedContextIsExplained(t *testing.T) {
	home := t.TempDir()
	check := func(endpoint, want string) {
		t.Helper()
		_, _, _, _, err := inHome(home, "ECS_ENDPOINT="+endpoint).Target.Access()
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want %q and no password", endpoint, err, want)
		}
	}
	for _, c := range [][2]string{{"local", "127.0.0.1:1"}, {"prod", "https://prod"}, {"test", "https://test"}} {
		if i := inHome(home, "ECS_KEY=k", "ECS_SECRET=s"); i.Run([]string{"context", "add", c[0], "--endpoint", c[1]}) != 0 {
			t.Fatal(i.Err)
		}
	}
	check("u:hunter2@test", "for http://test: the context test was ignored, because it is for https://test: if you")
	check("https://prod", "use `--context prod`")
	check("localhost:1", "the context local is for http://127.0.0.1:1")
	if i := inHome(home); i.Run([]string{"context", "rm", "test"}) != 0 {
		t.Fatal(i.Err)
	}
	check("https://prod", "for https://prod: the context prod is for https://prod")
	check("other", "an API key and its secret are required")
}

func TestANewContextWithoutAnAddressIsForTheCurrentCluster(t *testing.T) {
	home := t.TempDir()
	if _, err := clusterfiles.Init(home+"/ca", "test", time.Now()); err != nil {
		t.Fatal(err)
	}
	add := func(name string, flags ...string) (cli.Context, string) {
		t.Helper()
		i := inHome(home, "ECS_KEY="+name, "ECS_SECRET=s")
		if i.Run(append([]string{"context", "add", name}, flags...)) != 0 {
			t.Fatal(i.Err)
		}
		f, err := cli.ReadContexts(i.Vars)
		if err != nil {
			t.Fatal(err)
		}
		return f.Contexts[name], i.Err.String()
	}
	first, _ := add("first", "--endpoint", "https://a,https://b", "--ca-cert", filepath.Join(home, "ca", clusterfiles.CACert))
	got, said := add("second")
	if !slices.Equal(got.Endpoints, first.Endpoints) || got.CACert != first.CACert || got.Key != "second" {
		t.Errorf("got %+v, want the first context's cluster with another key", got)
	}
	if !strings.Contains(said, "as the context first") {
		t.Errorf("got %q, want it to say where the address comes from", said)
	}
	if got, _ := add("third", "--endpoint", "https://c"); got.CACert != "" {
		t.Errorf("got %+v, want nothing of another cluster", got)
	}
}

func TestANewContextTakesNoVariablesTogetherWithAnotherContext(t *testing.T) {
	home := t.TempDir()
	add := func(args ...string) (status int, saved cli.Context) {
		i := inHome(home, "ECS_ENDPOINT=http://staging", "ECS_KEY=staging", "ECS_SECRET=s")
		status = i.Run(append([]string{"context", "add"}, args...))
		f, err := cli.ReadContexts(i.Vars)
		if err != nil {
			t.Fatal(err)
		}
		return status, f.Contexts[args[0]]
	}
	add("prod", "--endpoint", "http://prod", "--api-key", "admin", "--api-secret", "s")
	_, got := add("ci", "--context", "prod", "--api-key", "ci", "--api-secret", "s")
	if !slices.Equal(got.Endpoints, []string{"http://prod"}) {
		t.Errorf("got %+v, want the cluster of the context prod", got)
	}
	if status, got := add("mixed", "--context", "prod"); status != cli.ExitUsage {
		t.Errorf("got status %d and %+v, want a refusal of the other cluster's key", status, got)
	}
}

func TestTheFilesOfAContextAreReadAsEditorsSaveThem(t *testing.T) {
	home := t.TempDir()
	if _, err := clusterfiles.Init(home+"/ca", "test", time.Now()); err != nil {
		t.Fatal(err)
	}
	certificate, err := os.ReadFile(filepath.Join(home, "ca", clusterfiles.CACert))
	if err != nil {
		t.Fatal(err)
	}
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(home, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("ca.crt", "\ufeff"+string(certificate))
	add := []string{"context", "add", "one", "--ca-cert", home + "/ca.crt", "--credentials", home + "/key"}
	if i := inHome(home); i.Run(add) != 0 {
		t.Fatal(i.Err)
	}
	for _, text := range []string{"\ufeffk:s\r\n", "\xff\xfek\x00:\x00s\x00", "\n k : s \n\n"} {
		write("key", text)
		if _, key, secret, _, err := inHome(home).Target.Access(); key != "k" || secret != "s" {
			t.Errorf("%q: got %q, %q and %v", text, key, secret, err)
		}
	}
	for _, text := range []string{"", "hunter2", "k:hunter2\nother:key"} {
		write("key", text)
		_, _, _, _, err := inHome(home).Target.Access()
		if err == nil || !strings.Contains(err.Error(), "key must contain one line") || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v, want the file's name and its form, without its content", text, err)
		}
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
