//go:build engine || full

package integration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/images"
)

func inputFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "input")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestAProgramKnowsItsTaskAndAttempt(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	r := api.TaskRequest{Image: harness.Busybox, Command: harness.Sh(`echo -n $ECS_TASK_ID; [ "$ECS_ATTEMPT" -ge 2 ]`)}
	r.Retry.Program = 1
	if got := c.Run(t, 0, r); got.Stdout.Data != got.ID || len(got.Attempts) < 2 || harness.CodeOf(got) != "0" {
		t.Errorf("task %s has printed %q in the attempts %+v", got.ID, got.Stdout.Data, got.Attempts)
	}
	r.Env, r.SecretEnv = []string{"ECS_ATTEMPT=2"}, []string{"ECS_TASK_ID=own"}
	if got := c.Run(t, 0, r); got.Stdout.Data != "own" {
		t.Errorf("got %q, want the task's own value", got.Stdout.Data)
	}
}

func TestAnEntrypointThatDropsArgumentsGetsOneWarning(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	for command, want := range map[string]int{"run IMAGE": 0, "run IMAGE a": 1, "batch run --input " + inputFile(t, "a\nb\n") + " IMAGE": 1} {
		stdout, stderr, status := c.Ecsctl(strings.Fields(strings.Replace(command, "IMAGE", images.ShellEntry, 1))...)
		if !strings.HasPrefix(stdout, "[]") || strings.Count(stderr, "shell form") != want || status != 0 {
			t.Errorf("%s: got %q and %q with status %d", command, stdout, stderr, status)
		}
	}
}

func TestARetryTakesNewVariables(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	// Each run fails, so that it can be retried.
	run := func(want, flags string, command ...string) string {
		t.Helper()
		id, stderr, status := c.Ecsctl(append(strings.Fields("batch "+flags), command...)...)
		if id = strings.TrimSpace(id); status != 0 {
			t.Fatalf("%s: %s", flags, stderr)
		}
		if got, stderr, _ := c.Ecsctl("batch", "results", id); got != want {
			t.Fatalf("%s: got %q, want %q: %s", flags, got, want, stderr)
		}
		return id
	}
	id := run("a b c d e f", "run -d -e A=a -e B=b --secret-env C=c --secret-env D=d -e E={x} --secret-env F={y} --table "+inputFile(t, "x,y\ne,f\n"),
		harness.Busybox, "sh", "-c", "echo -n $A $B $C $D $E $F; false")
	if _, stderr, status := c.Ecsctl("batch", "retry", id, "-e", "E={x}"); status == 0 || !strings.Contains(stderr, "cannot fill in") {
		t.Errorf("a column in a new value: got %q with status %d", stderr, status)
	}
	id = run("1 b 2 d e f", "retry -d -e A=1 --secret-env C=2 "+id)
	run("1 3 2 4 5 6", "retry -d --secret-env B=3 -e D=4 --secret-env E=5 --env-file "+inputFile(t, "F=6\n")+" "+id)
}
