//go:build full

package system

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/harness/canary"
	harness "ecs/test/harness/cluster"
)

// The programs print hashes of their secrets. A retry runs the items that fail in the first batch, and the records move to
// the object store.
func TestEachItemHasItsOwnSecretAndNothingShowsIt(t *testing.T) {
	const items = 12
	c, dir := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a"), t.TempDir()
	c.logEverything(t)
	write := func(name, text string) string {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	all, open := canary.Set{}, canary.Set{"user": canary.New()}
	table, want := "user,password\n", ""
	for i := range items {
		password := canary.New()
		all[fmt.Sprint("password ", i)], table = password, table+fmt.Sprintf("%s-%d,%s\n", open["user"], i, password)
		want += fmt.Sprintf("%x  -\n", sha256.Sum256([]byte(password+" {password}")))
	}
	look := func(where string, text []byte) {
		t.Helper()
		if ways := all.Found(text); len(ways) > 0 {
			t.Errorf("%s shows %s", where, strings.Join(ways, ", "))
		}
	}
	ecsctl := func(wantStatus int, args ...string) string {
		t.Helper()
		stdout, stderr, status := c.Ecsctl(args...)
		if look(strings.Join(args, " "), []byte(stdout+stderr)); status != wantStatus {
			t.Fatalf("%s: got status %d, want %d:\n%s", args, status, wantStatus, stderr)
		}
		return stdout
	}
	const script = `printf %s "$PASSWORD $SHARED" | sha256sum; `
	t.Setenv("SHARED", "{password}") // a value from the environment is no pattern
	ecsctl(0, "cluster", "set", "max_finished=5")
	ecsctl(1, "batch", "run", "--table", write("customers.csv", table), "--secret-env", "PASSWORD={password}", "--secret-env", "SHARED", "--key", "k",
		"--file", write("job", script+`[ $((ECS_ITEM_INDEX % 3)) != 1 ]`)+":/job", harness.Busybox, "sh", "/job", "{user}")
	first := c.onlyBatch(t).ID
	ecsctl(0, "batch", "retry", first, "--file", write("job", script)+":/job")
	if got := ecsctl(0, "batch", "results", "--retries", first); got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
	ecsctl(1, "batch", "results", "--json", first)
	ecsctl(0, "batch", "show", first)

	harness.Within(t, time.Minute, "the first record has moved to the object store", func() bool {
		_, _, body := c.Get(0, "/v2/tasks?batch="+first)
		return strings.Contains(string(body), `"tasks"`) && !strings.Contains(string(body), first+"-000000")
	})
	if got := c.Task(0, first+"-000000").Spec.SecretEnv; !slices.Equal(got, []string{"SHARED", "PASSWORD"}) {
		t.Errorf("got the names %q", got)
	}
	for _, path := range []string{"/v2/tasks", "/v2/tasks/" + first + "-000001", "/v2/batches", "/v2/batches/" + first, "/v2/batches/" + first + "/results?retries=true"} {
		status, _, body := c.Get(0, path)
		if look(path, body); status != http.StatusOK {
			t.Errorf("%s: got %d %s", path, status, body)
		}
	}

	// An item's own secret replaces the task's variable, and leaves the task's other secrets and its input as they are.
	client, own := c.Client(t), []string{"A=own", "S=own"}
	b, err := client.SubmitBatch(t.Context(), api.BatchRequest{Task: api.TaskRequest{Image: harness.Busybox, Command: harness.Sh(`echo $A $S $T $(cat)`),
		Env: []string{"A=all"}, SecretEnv: []string{"S=all", "T=all"}, Stdin: &api.Content{Data: "shared"}}},
		[]api.BatchItem{{}, {SecretEnv: own}, {SecretEnv: own, Stdin: &api.Content{Data: "input"}}, {SecretEnv: own, Stdin: new(api.Content)}}, "")
	if err != nil {
		t.Fatal(err)
	}
	if got, want := ecsctl(0, "batch", "results", b.ID), "all all all shared\nown own all shared\nown own all input\nown own all\n"; got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}

	if places := all.InFiles(t, c.Dir); len(places) > 0 {
		t.Error(strings.Join(places, "\n"))
	}
	if len(open.InFiles(t, c.Dir)) == 0 {
		t.Error("an ordinary cell is not found either, want it in the Raft log")
	}
}
