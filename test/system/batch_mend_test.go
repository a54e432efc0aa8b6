//go:build full

package system

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	harness "ecs/test/harness/cluster"
)

// TestAHaltedBatchIsMendedByRetries corrects a script in two steps, and reads one output for all three batches
// although the control nodes keep only a few records.
func TestAHaltedBatchIsMendedByRetries(t *testing.T) {
	const items = 30
	c, dir := ownCluster(t), t.TempDir()
	write := func(name, text string) string {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	scriptUpTo := func(limit int) string {
		return write("job.sh", fmt.Sprintf(`mkdir /out; echo %d >/out/limit; printf "got $1"; [ $1 -lt %[1]d ] || cat /missing/$1`, limit)) + ":/job.sh"
	}
	ecsctl := func(wantStatus int, wantMessage string, args ...string) string {
		t.Helper()
		stdout, stderr, status := c.Ecsctl(args...)
		if status != wantStatus || !strings.Contains(stderr, wantMessage) {
			t.Fatalf("%s: got status %d, want %d and %q:\n%s", args, status, wantStatus, wantMessage, stderr)
		}
		return stdout
	}
	var input, want string
	for n := range items {
		input, want = input+fmt.Sprintln(n), want+fmt.Sprintf("%d\tgot %[1]d\n", n)
	}

	ecsctl(0, "", "cluster", "set", "max_finished=5")
	ecsctl(1, "has halted", "batch", "run", "--input", write("input", input), "--parallel", "1", "--rate", "100", "--halt", "2",
		"--output", "/out", "--file", scriptUpTo(10), harness.Busybox, "sh", "/job.sh")
	first := c.onlyBatch(t).ID
	ecsctl(1, "the same for 9 more", "batch", "retry", "--last", "--halt", "never", "--parallel", "4", "--file", scriptUpTo(20))
	if got := ecsctl(1, "10 of 30 items failed", "batch", "results", "--retries", "--failed", "--json", "--skip", "3", first); strings.Count(got, `"retried_in"`) != 7 {
		t.Errorf("want the last 7 failures of the retry, got:\n%s", got)
	}
	ecsctl(0, "has 10 items", "batch", "retry", "--last", "-m", "64m", "--file", scriptUpTo(30))
	if got := ecsctl(0, "", "batch", "results", "--last", "--retries", "--tag", "--output", "/out:"+dir+"/all"); got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}

	item := first + "-000003"
	ecsctl(0, "", "tasks", "show", item)
	ecsctl(0, "", "tasks", "cp", item+":/out/limit", dir+"/copied")
	if got := ecsctl(0, "", "tasks", "logs", item); got != "got 3" {
		t.Errorf("the logs of an early item: got %q", got)
	}
	for name, want := range map[string]string{"copied": "10\n", "all/000009/limit": "10\n", "all/000010/limit": "20\n", "all/000029/limit": "30\n"} {
		if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != want {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, want)
		}
	}
	ecsctl(0, "", "batch", "rm", first)
	ecsctl(1, "you have no batch", "batch", "results", first)
}
