package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
)

func TestMistakesOnTheCommandLineShowNoSecret(t *testing.T) {
	s := clitest.NewService(t)
	host := strings.TrimPrefix(s.URL, "http://")
	for _, c := range []struct {
		args []string
		says string
	}{
		{[]string{"run", "-xeTOKEN=hunter2", "busybox"}, "unknown shorthand flag: -x"},
		{[]string{"run", "-secret-env=TOKEN=hunter2", "busybox"}, "two dashes"},
		{[]string{"run", "---env=TOKEN=hunter2", "busybox"}, "bad flag syntax: ---env="},
		{[]string{"run", "--priority", "--env=TOKEN=hunter2", "busybox"}, "--priority"},
		{[]string{"run", "-e", "A=1", "TOKEN=hunter2", "busybox"}, "an -e of its own"},
		{[]string{"run", "--env-file", "TOKEN=hunter2", "busybox"}, "no such file"},
		{[]string{"ps", "--api-secret hunter2"}, "unknown flag: --api-secret"},
		{[]string{"ps", "-api-secret=hunter2"}, "unknown shorthand flag: -p"},
		{[]string{"ECS_SECRET=hunter2", "ps"}, `unknown argument "ECS_SECRET=`},
		{[]string{"ca", "withdraw", "ecsjoin1.hunter2hunter2"}, "withdraw join token"},
		{[]string{"ps", "--endpoint", "ftp://me:hunter2@" + host}, "not a valid URL"},
		{[]string{"ps", "--endpoint", "me:hunter2@host:port"}, "not a valid URL"},
		{[]string{"verify", "--endpoint", "http://me:hunter2@" + host}, host},
	} {
		i := invoke(s)
		status := i.Run(c.args)
		if said := i.Out.String() + i.Err.String(); status == cli.ExitOK || strings.Contains(said, "hunter2") || !strings.Contains(said, c.says) {
			t.Errorf("%q: got status %d, %q, want %q and no secret", c.args, status, said, c.says)
		}
	}
}

func TestBrokenContextFileShowsNoSecret(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "ecs"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(clitest.FileWith(t, "contexts:\n  prod:\n    secret: *hunter2\n"), filepath.Join(dir, "ecs", "contexts.yaml")); err != nil {
		t.Fatal(err)
	}
	i := invoke(nil, "XDG_CONFIG_HOME="+dir)
	if status := i.Run([]string{"context", "ls"}); status != cli.ExitFailed || strings.Contains(i.Err.String(), "hunter2") {
		t.Errorf("got status %d, %q, want a refusal without the secret", status, i.Err)
	}
}
