//go:build full

package system

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/internal/daemon/admin"
	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/ports"
)

// The restored nodes get all settings and keys of the only live control node, even its certificate.
func TestADrillLeavesTheLiveClusterAlone(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "1")
	id, err := c.submitAnywhere("before")
	if err != nil {
		t.Fatal(err)
	}
	c.wantAll(t, []string{id})
	ecsctl := func(args ...string) {
		t.Helper()
		if out, stderr, code := c.Ecsctl(args...); code != 0 {
			t.Fatalf("%v: got %d %s%s", args, code, out, stderr)
		}
	}
	live, saved, port := filepath.Join(c.Dir, "c1"), filepath.Join(t.TempDir(), "saved"), ports.For(t)
	ecsctl("cluster", "snapshot", saved)
	about, err := admin.NewClient(filepath.Join(live, "data")).About(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	restore := func(flags ...string) (daemon *exec.Cmd, data string) {
		data = t.TempDir()
		ecsctl(append([]string{"cluster", "restore", saved, "--yes", "--data-dir", data, "--cert", filepath.Join(live, "node.crt"),
			"--raft-addr", fmt.Sprint("127.0.0.1:", port)}, flags...)...)
		args := []string{"--config", filepath.Join(live, "config.yaml"), "--data-dir", data, "--join", about.Gossip, "--log", ""}
		for i, name := range []string{"raft", "rpc", "http", "health", "gossip", "debug"} {
			args = append(args, "--"+name+"-addr", fmt.Sprint("127.0.0.1:", port+i))
		}
		return exec.CommandContext(ctx, filepath.Join(harness.Binaries, "ecs-control"), args...), data
	}

	plain, _ := restore()
	if out, _ := plain.CombinedOutput(); plain.ProcessState.ExitCode() != 3 || !strings.Contains(string(out), "--copy") {
		t.Fatalf("a plain restore: got %s, want status 3 and a message that names --copy:\n%s", plain.ProcessState, out)
	}

	separate, data := restore("--copy")
	if err := separate.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { cancel(); _ = separate.Wait() }()
	client, err := admin.NewClient(data).API()
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	var copied *api.Cluster
	ready := func() bool {
		copied, err = client.Cluster(ctx)
		return err == nil && copied.Health.Ready
	}
	harness.Within(t, time.Minute, "the copy is ready", ready)
	c.kill(t, "c1")
	c.revive(t, "c1")
	harness.Within(t, time.Minute, "the live node is back", func() bool {
		status, _, _ := c.Get(0, "/v2/tasks/"+id)
		return status == http.StatusOK
	})
	if id, err = c.submitAnywhere("after"); err != nil {
		t.Fatal(err)
	}
	c.wantAll(t, []string{id})
	if !ready() || len(copied.Members) != 1 || copied.Tasks.Finished != 1 || !strings.HasPrefix(copied.Name, "copy-") {
		t.Errorf("got %+v, %v, want a copy that is alone, with the task of the snapshot", copied, err)
	}
	if log, err := os.ReadFile(filepath.Join(live, "daemon.log")); err != nil || strings.Contains(string(log), "copy-") {
		t.Errorf("got %v, want a log of the live node without a trace of the copy:\n%s", err, log)
	}
}
