//go:build engine || full

package integration

import (
	"encoding/json"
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

	"ecs/proto/api"
)

// lease is the longest time for which a program may run after its agent has lost contact with the leader.
const lease = 10 * time.Second

func signal(t *testing.T, pid int, s syscall.Signal) {
	t.Helper()
	if err := syscall.Kill(pid, s); err != nil {
		t.Errorf("%s to %d: %v", s, pid, err)
	}
}

func (c *cluster) agents() (agents []node) {
	for _, n := range c.Nodes {
		if n.Role == "agent" {
			agents = append(agents, n)
		}
	}
	return agents
}

// alive reports whether the process is running; a zombie is not.
func alive(pid int) bool {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return err == nil && len(text) > 0
}

// restart starts a node's daemon again with its settings.
func (c *cluster) restart(t *testing.T, n node) {
	t.Helper()
	within(t, 10*time.Second, n.Name+" is gone", func() bool { return !alive(n.PID) })
	dir := filepath.Join(c.Dir, n.Name)
	log, err := os.OpenFile(filepath.Join(dir, "daemon.log"), os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatalf("restart %s: %v", n.Name, err)
	}
	defer log.Close()
	cmd := exec.Command(filepath.Join(binaries, "ecs-"+n.Role), "--config", filepath.Join(dir, "config.yaml"))
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if n.group != 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Gid: n.group, NoSetGroups: true}
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go cmd.Wait() // so that it leaves no zombie; the process belongs to the cluster
	for i := range c.Nodes {
		if c.Nodes[i].Name == n.Name {
			c.Nodes[i].PID = cmd.Process.Pid
		}
	}
}

// back waits until an agent that was started again takes tasks.
func (c *cluster) back(t *testing.T, agent node) {
	t.Helper()
	within(t, 20*time.Second, "the agent is back", func() bool {
		answer, err := http.Get(agent.Health + "/readyz")
		if err != nil {
			return false
		}
		answer.Body.Close()
		return answer.StatusCode == http.StatusOK
	})
}

// killLeader kills the leader with SIGKILL.
func (c *cluster) killLeader(t *testing.T) node {
	t.Helper()
	for i := range c.Endpoints {
		var info api.Cluster
		status, _, body := c.get(i, "/v2/cluster")
		if status != http.StatusOK || json.Unmarshal(body, &info) != nil {
			continue
		}
		for _, m := range info.Members {
			if m.ID != info.Leader {
				continue
			}
			for _, n := range c.Nodes {
				if n.Role == "control" && strings.HasSuffix(n.HTTP, m.HTTP) {
					if err := syscall.Kill(n.PID, syscall.SIGKILL); err != nil {
						t.Fatal(err)
					}
					return n
				}
			}
		}
	}
	t.Fatal("no leader to kill")
	return node{}
}

// without runs do while a node is down that has just been killed. Afterwards it starts the node again and waits
// until the cluster is whole, also if do ends the test.
func (c *cluster) without(t *testing.T, killed node, do func()) {
	t.Helper()
	defer func() {
		c.restart(t, killed)
		if killed.Role == "agent" {
			c.back(t, killed)
		}
		within(t, time.Minute, "every node is ready again", func() bool {
			return c.ledByOne() && !slices.ContainsFunc(c.nodes(t), func(n api.Node) bool { return n.Status != "ready" || n.Unfit != "" })
		})
	}()
	do()
}

// agentIn returns the agent of a zone.
func (c *cluster) agentIn(t *testing.T, zone string) node {
	t.Helper()
	for _, n := range c.agents() {
		if n.Zone == zone {
			return n
		}
	}
	t.Fatalf("there is no agent in zone %q", zone)
	return node{}
}
