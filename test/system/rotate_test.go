//go:build full

package system

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/internal/daemon/admin"
	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// newAgent is an agent on a new machine: it has only settings.
type newAgent struct {
	t    *testing.T
	dir  string
	proc *exec.Cmd
	log  bytes.Buffer // available after it has ended
}

func startlessAgent(t *testing.T) *newAgent {
	n := &newAgent{t: t, dir: t.TempDir()}
	n.start()
	t.Cleanup(n.stop)
	return n
}

func (n *newAgent) in(name string) string { return filepath.Join(n.dir, name) }

func (n *newAgent) start() {
	n.t.Helper()
	n.proc = exec.Command(filepath.Join(harness.Binaries, "ecs-agent"), "--await-join", "--name", "fresh", "--zone", "z", "--data-dir", n.in("data"),
		"--ca", n.in("etc/ca.crt"), "--cert", n.in("etc/node.crt"), "--key", n.in("etc/node.key"), "--gossip-key", n.in("etc/gossip.key"),
		"--gossip-addr", "127.0.0.1:0", "--output-addr", "127.0.0.1:0", "--health-addr", "", "--fence-socket", "", "--egress=false",
		"--cpus", "0.5", "--memory", "512MiB", "--grace", "1s", "--local-images", harness.Busybox)
	n.proc.Stdout, n.proc.Stderr = &n.log, &n.log
	if err := n.proc.Start(); err != nil {
		n.t.Fatal(err)
	}
	harness.Within(n.t, 20*time.Second, "the daemon's admin socket", func() bool {
		_, err := admin.NewClient(n.in("data")).About(n.t.Context())
		return err == nil
	})
}

func (n *newAgent) stop() {
	if n.proc == nil {
		return
	}
	_ = n.proc.Process.Signal(syscall.SIGTERM)
	if err := n.proc.Wait(); err != nil {
		n.t.Errorf("the new agent: %v", err)
	}
	if n.t.Failed() {
		n.t.Logf("--- the new agent's log:\n%s", n.log.String())
	}
	n.proc = nil
}

// kill kills the process.
func (n *newAgent) kill() {
	_ = n.proc.Process.Kill()
	_ = n.proc.Wait() // it returns an error because the process was killed
	n.proc = nil
}

func (c *cluster) joinToken(t *testing.T) string {
	t.Helper()
	out, stderr, code := c.Ecsctl("ca", "token", "--role", "agent")
	if code != 0 {
		t.Fatalf("token: got %d %s", code, stderr)
	}
	return strings.TrimSpace(out)
}

func (c *cluster) gossipKey() (k api.GossipKey) {
	status, _, body := c.Get(0, "/v2/cluster")
	var info api.Cluster
	if status == http.StatusOK && json.Unmarshal(body, &info) == nil {
		k = info.GossipKey
	}
	return k
}

// members reports whether every control node's gossip has this number of members.
func (c *cluster) members(want int) bool {
	for i := range c.Endpoints {
		status, _, body := c.Get(i, "/v2/cluster")
		var info api.Cluster
		if status != http.StatusOK || json.Unmarshal(body, &info) != nil || len(info.Members) != want {
			return false
		}
	}
	return true
}

func (c *cluster) readyNodes(t *testing.T) (ready int) {
	for _, n := range c.ListNodes(t) {
		if n.Status == "ready" {
			ready++
		}
	}
	return ready
}

// A new node joins the cluster with one command and a token. Then the gossip key is
// rotated while this node is down, and it returns.
func TestANewNodeJoinsWithATokenAndComesBackAfterARotation(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "3", "--agents", "1")
	n := startlessAgent(t)
	token := c.joinToken(t)
	if _, stderr, code := c.Ecsctl("join", "--data-dir", n.in("data"), "127.0.0.1:1"); code == 0 || !strings.Contains(stderr, "ecsctl ca token") {
		t.Errorf("join without a token: got %d %s, want an error with the remedy", code, stderr)
	}
	out, stderr, code := c.Ecsctl("join", "--data-dir", n.in("data"), "--token", token)
	if code != 0 || !strings.Contains(out, "joined") {
		t.Fatalf("join: got %d %s%s", code, out, stderr)
	}
	harness.Within(t, 10*time.Second, "two agents accept tasks", func() bool { return c.readyNodes(t) == 2 })
	if info, err := os.Stat(n.in("etc/node.key")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got %v, %v, want the key readable only by its owner", info, err)
	}
	if out, stderr, code := c.Ecsctl("join", "--data-dir", n.in("data"), "--token", token); code != 0 || !strings.Contains(out, "is already a member of the cluster") {
		t.Errorf("with the token again: got %d %s%s", code, out, stderr)
	}
	late := startlessAgent(t)
	if _, stderr, code := c.Ecsctl("join", "--data-dir", late.in("data"), "--token", token); code == 0 || !strings.Contains(stderr, "ecsctl ca token --role agent") {
		t.Errorf("a used token: got %d %s, want an error with the remedy", code, stderr)
	}
	late.stop()

	stop := c.keepBusy(t)
	old := c.gossipKey()
	out, stderr, code = c.Ecsctl("cluster", "rotate-gossip-key")
	if code != 0 || !strings.Contains(out, "step 1 of 3") && !strings.Contains(out, "rotated: key") {
		t.Fatalf("rotate: got %d %s%s", code, out, stderr)
	}
	first := c.gossipKey()
	if first.ID == old.ID || first.Step != "" || first.Version != 3 {
		t.Errorf("got %+v after %+v", first, old)
	}
	n.kill()
	harness.Within(t, time.Minute, "it is gone from gossip and its lease has expired", func() bool { return c.members(4) && c.readyNodes(t) == 1 })
	out, stderr, code = c.Ecsctl("cluster", "rotate-gossip-key")
	if code != 0 || !strings.Contains(out, "fresh") || !strings.Contains(out, "it will get the key when it returns") {
		t.Errorf("rotate with a node away: got %d %s%s", code, out, stderr)
	}
	second := c.gossipKey()
	if second.ID == first.ID || len(second.Skipped) != 1 {
		t.Errorf("got %+v after %+v", second, first)
	}
	n.start()
	harness.Within(t, time.Minute, "it is back in gossip and accepts tasks", func() bool { return c.members(5) && c.readyNodes(t) == 2 })
	if text, err := os.ReadFile(n.in("data/gossip-ring.json")); err != nil || !strings.Contains(string(text), fmt.Sprint(`"version":`, second.Version)) {
		t.Errorf("got %s, %v on its disk, want version %d", text, err, second.Version)
	}
	c.wantAll(t, stop())
	if out, _, _ := c.Ecsctl("cluster", "status"); !strings.Contains(out, second.ID) {
		t.Errorf("the status lacks the key %s:\n%s", second.ID, out)
	}
	if _, stderr, code := c.Ecsctl("leave", "--data-dir", n.in("data")); code != 0 {
		t.Errorf("leave: got %d %s", code, stderr)
	}
	_ = n.proc.Wait()
	n.proc = nil
}
