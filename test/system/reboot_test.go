//go:build full

package system

import (
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// TestADevClusterComesBackWithItsSandboxAfterAPowerFailure kills all nodes until a sandbox's deadline has passed.
// Meanwhile other programs take the ports of Raft, so that every control node gets a new address.
func TestADevClusterComesBackWithItsSandboxAfterAPowerFailure(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--agents", "1")
	ecsctl := func(args ...string) string {
		t.Helper()
		stdout, stderr, code := c.Ecsctl(args...)
		if code != 0 {
			t.Fatalf("ecsctl %v: status %d: %s", args, code, stderr)
		}
		return strings.TrimSpace(stdout)
	}
	id := ecsctl("run", "-d", "--idle", "--save-every", "1s", "--lease", "10s", harness.Busybox)
	ecsctl("exec", id, "sh", "-c", "echo kept >/notes")
	written := time.Now()
	harness.Within(t, time.Minute, "a periodic save", func() bool { return c.Task(0, id).SavedAt.After(written) })
	ecsctl("tasks", "deadline", id, "8s")

	for _, n := range c.Nodes {
		harness.Signal(t, n.PID, syscall.SIGKILL)
	}
	leaseEnd := time.Now().Add(harness.Lease)
	c.occupyRaftPorts(t)
	harness.Within(t, time.Minute, "the deadline and the lease have passed", func() bool {
		return time.Now().After(leaseEnd)
	})

	if err := json.Unmarshal([]byte(ecsctl("dev", "up", "--json", "--dir", c.Dir)), c.Cluster); err != nil {
		t.Fatal(err)
	}
	var got api.Task
	harness.Within(t, time.Minute, "the sandbox is paused or ends", func() bool {
		got = c.Task(0, id)
		return got.Paused != nil || got.Finished()
	})
	if got.Paused == nil || got.Paused.Cause != api.PauseLost || time.Until(got.Paused.Expires) < 24*time.Hour {
		t.Fatalf("got %+v (%s), want it paused for weeks", got.Paused, got.Reason)
	}
	ecsctl("resume", id)
	_, said, status := c.Ecsctl("exec", id, "true")
	if status == 0 || !strings.Contains(said, "went back to its last save") {
		t.Errorf("got status %d and %q, want the first command to report the rollback", status, said)
	}
	if notes := ecsctl("exec", id, "cat", "/notes"); notes != "kept" {
		t.Errorf("got %q", notes)
	}
}

// occupyRaftPorts listens on the ports of Raft as soon as the killed control nodes have released them.
func (c *cluster) occupyRaftPorts(t *testing.T) {
	t.Helper()
	var record struct{ Nodes []struct{ Raft string } }
	text, err := os.ReadFile(filepath.Join(c.Dir, "cluster.json"))
	if err == nil {
		err = json.Unmarshal(text, &record)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range record.Nodes {
		if n.Raft == "" {
			continue
		}
		harness.Within(t, time.Minute, "the port is free", func() bool {
			l, err := net.Listen("tcp", n.Raft)
			if err == nil {
				t.Cleanup(func() { l.Close() })
			}
			return err == nil
		})
	}
}
