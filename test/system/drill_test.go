//go:build full

package system

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/internal/daemon/admin"
	"ecs/internal/pki/clusterfiles"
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
	paused := c.openBox(t, api.TaskRequest{})
	paused.sh(t, "echo original >/tmp/f")
	image := paused.commit(t, "app").Name
	paused.pause(t)
	live, saved, port := filepath.Join(c.Dir, "c1"), filepath.Join(t.TempDir(), "saved"), ports.For(t)
	ecsctl("cluster", "snapshot", saved)
	about, err := admin.NewClient(filepath.Join(live, "data")).About(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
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

	defer c.startAgentOfCopy(t, data, copied.Name, port)()
	drill := *c.Cluster
	drill.Endpoints = []string{fmt.Sprint(c.Endpoints[0][:strings.LastIndex(c.Endpoints[0], ":")+1], port+2)}
	inCopy := box{Sandbox: drill.Client(t).Sandbox(paused.ID())}
	harness.Within(t, time.Minute, "the copy has an agent", func() bool {
		return slices.ContainsFunc(drill.ListNodes(t), func(n api.Node) bool { return n.Status == "ready" })
	})
	(&cluster{&drill}).prints(t, "run", image, "grep", "-x", "original", "/tmp/f")
	inCopy.resume(t)
	inCopy.sh(t, "grep -x original /tmp/f && echo copy >/tmp/f")
	inCopy.pause(t)
	if err := inCopy.Kill(ctx); err != nil {
		t.Error(err)
	}
	paused.resume(t)
	paused.sh(t, "grep -x original /tmp/f")
}

// startAgentOfCopy starts an agent for the copy with that data directory and name, whose control node uses six ports from port on.
func (c *cluster) startAgentOfCopy(t *testing.T, data, name string, port int) (stop func()) {
	t.Helper()
	keys, dir := filepath.Join(data, clusterfiles.CopyDir), filepath.Join(c.Dir, "drill")
	c.prints(t, "ca", "issue", "--dir", keys, "--role", "agent", dir)
	agent := exec.Command(filepath.Join(harness.Binaries, "ecs-agent"), "--config", filepath.Join(c.Dir, "a1", "config.yaml"), "--name", name, "--fence-socket", "",
		"--data-dir", filepath.Join(dir, "data"), "--log", filepath.Join(dir, "daemon.log"), "--join", fmt.Sprint("127.0.0.1:", port+4),
		"--ca", filepath.Join(keys, clusterfiles.CACert), "--gossip-key", filepath.Join(keys, clusterfiles.GossipKey),
		"--cert", filepath.Join(dir, clusterfiles.NodeCert), "--key", filepath.Join(dir, clusterfiles.NodeKey))
	for i, listener := range []string{"gossip", "health", "output"} {
		agent.Args = append(agent.Args, "--"+listener+"-addr", fmt.Sprint("127.0.0.1:", port+6+i))
	}
	if err := agent.Start(); err != nil {
		t.Fatal(err)
	}
	return func() {
		_ = agent.Process.Signal(syscall.SIGTERM) // Wait reports an earlier end
		if err := agent.Wait(); err != nil {
			t.Errorf("the agent of the copy: %v", err)
		}
		if out, err := exec.Command(agent.Path, append(agent.Args[1:], "--clean-engine")...).CombinedOutput(); err != nil {
			t.Errorf("clean the engine: %v: %s", err, out)
		}
	}
}
