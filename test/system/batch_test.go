//go:build full

package system

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/scale"
)

// TestBatchOfRealContainersOutlivesItsClient runs 2,000 items. It kills ecsctl twice, and continues once
// with the same key and once with the results that are left.
func TestBatchOfRealContainersOutlivesItsClient(t *testing.T) {
	const long = 20_000 // digits of every hundredth item, which is more than the control nodes keep
	items := scale.Of(600, 2000)
	c := ownCluster(t, "--agent-cpus", "2")
	var input strings.Builder
	for n := range items {
		fmt.Fprintf(&input, "%d\r\n", n)
	}
	file := filepath.Join(t.TempDir(), "input")
	if err := os.WriteFile(file, []byte(input.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	// The random word shows whether two commands print the same run of an item.
	script := fmt.Sprintf(`read run </proc/sys/kernel/random/uuid; printf "%%s %%0$(($1 %% 100 ? 1 : %d))d %%s\n" "$1" 7 "$run"`, long)
	run := []string{"batch", "run", "--key", "many", "--input", file, harness.Busybox, "sh", "-c", script, "sh", "{}"}

	first := c.linesOf(t, items/10, run...)
	second := c.linesOf(t, items/2, run...)
	if b := c.onlyBatch(t); b.Finished() {
		t.Fatal("the batch had finished before ecsctl was killed")
	}
	if !slices.Equal(first, second[:len(first)]) {
		t.Error("the repeated command has printed other output than the first one")
	}
	all := append(second, c.linesOf(t, -1, "batch", "results", "--last", "--skip", strconv.Itoa(len(second)))...)
	if len(all) != items {
		t.Fatalf("got %d lines, want %d", len(all), items)
	}
	for n, line := range all {
		digits := "7"
		if n%100 == 0 {
			digits = fmt.Sprintf("%0*d", long, 7)
		}
		if words := strings.Fields(line); len(words) != 3 || words[0] != strconv.Itoa(n) || words[1] != digits {
			t.Fatalf("line %d has %d bytes: %.80s", n, len(line), line)
		}
	}

	b := c.onlyBatch(t)
	if want := (api.BatchCounts{Items: items, Succeeded: items}); b.Counts != want {
		t.Errorf("got %+v, want %+v", b.Counts, want)
	}
	if ids, stderr, _ := c.Ecsctl("tasks", "ls", "-q"); strings.Count(ids, b.ID+"-") != items || strings.Count(ids, "\n") != items {
		t.Errorf("the cluster has %d tasks, want one for each item: %s", strings.Count(ids, "\n"), stderr)
	}
	if got, stderr, _ := c.Ecsctl("logs", b.ID+"-000400"); got != all[400]+"\n" {
		t.Errorf("the logs of an item's task: got %.80q, %s", got, stderr)
	}
}

// linesOf returns the lines that ecsctl prints. It kills ecsctl when it has read the given number.
// With -1, ecsctl must succeed instead.
func (c *cluster) linesOf(t *testing.T, killAfter int, args ...string) (lines []string) {
	t.Helper()
	ctx, kill := context.WithTimeout(t.Context(), 10*time.Minute)
	defer kill()
	cmd := exec.CommandContext(ctx, filepath.Join(harness.Binaries, "ecsctl"), args...)
	var stderr strings.Builder
	cmd.Env, cmd.Stderr = c.Env(), &stderr
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	for in := bufio.NewScanner(stdout); len(lines) != killAfter && in.Scan(); {
		lines = append(lines, in.Text())
	}
	if len(lines) == killAfter {
		kill()
	}
	if err := cmd.Wait(); len(lines) != killAfter && (killAfter >= 0 || err != nil) {
		t.Fatalf("ecsctl %s ended after %d lines: %v\n%s", args[:2], len(lines), err, stderr.String())
	}
	return lines
}

func (c *cluster) onlyBatch(t *testing.T) *api.Batch {
	t.Helper()
	listed, stderr, _ := c.Ecsctl("batch", "ls", "--json")
	batches := harness.DecodeJSON[api.BatchList](t, []byte(listed)).Batches
	if len(batches) != 1 {
		t.Fatalf("got %d batches, want one: %s", len(batches), stderr)
	}
	return &batches[0]
}
