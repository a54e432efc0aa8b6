//go:build full

package system

import (
	"crypto/sha256"
	"fmt"
	"hash"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// numbers hashes what `seq 1 n` prints.
func numbers(n int) (hash.Hash, int64) {
	sum, bytes := sha256.New(), 0
	for i := 1; i <= n; i++ {
		written, _ := fmt.Fprintln(sum, i) // never fails
		bytes += written
	}
	return sum, int64(bytes)
}

// TestAttachedClientGetsAllOutputOfAKilledAgent reads 79 MB, of which the task keeps 1 MiB, while
// the agent is killed and starts again. The program runs only once.
func TestAttachedClientGetsAllOutputOfAKilledAgent(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a")
	client := c.Client(t)
	const n, killAt = 10_000_000, 8 << 20 // the program is still held back then
	want, bytes := numbers(n)
	task, err := client.Submit(t.Context(), api.TaskRequest{Image: harness.Busybox, Command: []string{"seq", "1", fmt.Sprint(n)},
		Delivery: api.DeliveryAtMostOnce, MaxOutput: 1 << 20}, api.SubmitOptions{Attach: true})
	if err != nil {
		t.Fatal(err)
	}
	got, read, killed := sha256.New(), int64(0), false
	for e, err := range client.Attached(t.Context(), task.ID, "") {
		if err != nil {
			t.Fatal(err)
		}
		if task = e.Task; task != nil {
			continue
		}
		data, err := e.Output.Content()
		if err != nil || e.Output.Offset != read {
			t.Fatalf("got output at %d, %v, want it at %d", e.Output.Offset, err, read)
		}
		got.Write(data)
		if read += int64(len(data)); read > killAt && !killed {
			killed = true
			agent := c.Agents()[0]
			harness.Signal(t, agent.PID, syscall.SIGKILL)
			c.Restart(t, agent)
		}
	}
	if read != bytes || string(got.Sum(nil)) != string(want.Sum(nil)) {
		t.Errorf("got %d bytes or another hash, want %d", read, bytes)
	}
	if task == nil || harness.CodeOf(*task) != "0" || len(task.Attempts) != 1 || task.Stdout.Kept != 1<<20 || task.Stdout.Bytes != bytes {
		t.Errorf("got %+v, want one attempt that keeps 1 MiB of %d bytes", task, bytes)
	}
}

func TestLogsAfterTheLossOfAnAgentShowWhatTheRecordHas(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--object-store", "none")
	task := c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("yes | head -c 20000; echo warning >&2")})
	if err := syscall.Kill(c.Agents()[0].PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	out, errOut, code := c.Ecsctl("logs", task.ID)
	missing := fmt.Sprintf("stdout is incomplete: %.1f KiB are missing", float64(20000-8<<10)/1024)
	if out != strings.Repeat("y\n", 4<<10) || !strings.Contains(errOut, missing) || !strings.Contains(errOut, "warning") || code != 1 {
		t.Errorf("got %d bytes, %q, exit %d, want 8 KiB, %q, the stderr and exit 1", len(out), errOut, code, missing)
	}
	if took := time.Since(began); took > 15*time.Second {
		t.Errorf("it took %s, but should not wait the usual 20 s for a lost agent", took)
	}
}
