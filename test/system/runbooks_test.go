//go:build full

package system

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"ecs/proto/api"
	"ecs/test/fake/registry"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/runbook"
)

// TestRunbooks runs the commands of the runbooks for which a cluster of processes is enough, in
// an order in which each finds the cluster as its page says. test/system/machine runs the others.
func TestRunbooks(t *testing.T) {
	t.Parallel()
	hub := registry.New()
	hub.AddUser("crawler", "secret")
	hub.Private("team/app", "crawler")
	app := progImage(t)
	app.Cmd = []string{"/prog", "print", "it runs"}
	_, unpushed := hub.Push("team/app", "1", app)
	server, err := hub.Listen("127.0.0.1:0")
	if err := errors.Join(unpushed, err); err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	t.Cleanup(func() { removeImage(t, server.Host()+"/team/app") })
	c := ownCluster(t, "--agent-cpus", "1")

	pages, err := filepath.Glob("../../ops/runbooks/*.md")
	if err != nil {
		t.Fatal(err)
	}
	r := runbook.NewRunner(t, runbook.Cluster, c.shell(t.TempDir()), append(pages, "../../docs/operate/teams.md")...)
	r.Names["busybox"] = harness.Busybox
	r.Names["registry.example.com"] = server.Host()

	r.Run("README.md", "Where to look first")
	r.Run("teams.md", "API keys")
	r.Run("teams.md", "Replace a key's secret")
	r.Run("keys-and-certificates.md", "A leaked key")
	c.addPersonWithSchedule(t)
	r.Run("keys-and-certificates.md", "A person leaves")
	r.Run("teams.md", "Quotas and weights")
	r.Run("teams.md", "Require gVisor")
	r.Run("keys-and-certificates.md", "Let a new node in")
	r.Run("keys-and-certificates.md", "Rotate the gossip key")
	r.Run("upgrade.md", "Finish the upgrade")
	r.Run("README.md", "Tasks use a private registry")
	c.Ecsctl("run", harness.Busybox, "sh", "-c", "exit 3")
	r.Run("follow-one-request.md", "Follow one request")
	r.Run("follow-one-request.md", "Its log lines")
	r.Run("README.md", "Tasks are slow")

	free := c.fillUp(t)
	r.Run("README.md", "Tasks wait")
	free()

	c.lose(t, "c3", "a3")
	r.Run("README.md", "A zone is lost")
	r.Run("README.md", "An agent is lost")
	r.Run("README.md", "A control node is gone")
	r.Run("keys-and-certificates.md", "A node's key was stolen")
}

// addPersonWithSchedule creates the person who leaves in the runbook, and a team-mate.
func (c *cluster) addPersonWithSchedule(t *testing.T) {
	c.as(t, api.KeyRequest{Name: "mate", Team: "shop"})
	maria := c.as(t, api.KeyRequest{Name: "maria", Team: "shop"})
	if _, err := maria.Client(t).SetSecret(t.Context(), "SHOP_TOKEN", api.SecretRequest{Value: "x"}); err != nil {
		t.Fatal(err)
	}
	maria.wantSaid(t, 0, []string{"run", "--schedule", "0 3 1 1 *", "--name", "prices", harness.Busybox, "true"}, "prices")
}

// shell runs commands as people do who use the cluster, with files in a directory.
func (c *cluster) shell(dir string) runbook.Shell {
	return func(ctx context.Context, _, script string) (string, error) {
		cmd := exec.CommandContext(ctx, "sh", "-c", script)
		cmd.Dir = dir
		cmd.Env = append(c.Env(), "PATH="+harness.Binaries+":"+os.Getenv("PATH"))
		printed, err := cmd.CombinedOutput()
		return string(printed), err
	}
}

// fillUp drains one of three agents and gives the others more to do than they have capacity for.
func (c *cluster) fillUp(t *testing.T) (cancel func()) {
	t.Helper()
	tasks := []string{"tasks", "cancel"}
	if _, stderr, code := c.Ecsctl("nodes", "drain", "a3"); code != 0 {
		t.Fatal(stderr)
	}
	for range 3 {
		id, stderr, code := c.Ecsctl("run", "--detach", "--cpus", "1", harness.Busybox, "sleep", "60")
		if code != 0 {
			t.Fatal(stderr)
		}
		tasks = append(tasks, strings.TrimSpace(id))
	}
	return func() {
		t.Helper()
		if _, stderr, code := c.Ecsctl(tasks...); code != 0 {
			t.Fatal(stderr)
		}
	}
}

// lose kills nodes, as the end of their machines does.
func (c *cluster) lose(t *testing.T, names ...string) {
	t.Helper()
	for _, n := range c.Nodes {
		for _, name := range names {
			if n.Name != name {
				continue
			}
			if err := syscall.Kill(n.PID, syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
		}
	}
}
