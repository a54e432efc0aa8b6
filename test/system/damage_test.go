//go:build full

package system

import (
	"bytes"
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
	harness "ecs/test/harness/cluster"
)

// damaged is a cluster whose control nodes 0, 1 and 2 get damaged files. Its only agent is
// drained, so that tasks wait.
type damaged struct {
	*cluster
	t *testing.T
}

func newDamaged(t *testing.T) *damaged {
	t.Helper()
	c := &damaged{ownCluster(t, "--agents", "1"), t}
	if _, stderr, code := c.Ecsctl("nodes", "drain", "a1"); code != 0 {
		t.Fatal(stderr)
	}
	return c
}

func (c *damaged) path(node int, names ...string) string {
	return filepath.Join(append([]string{c.Dir, c.Nodes[node].Name}, names...)...)
}

// files returns the files below a node's directory raft that match a pattern.
func (c *damaged) files(node int, pattern string) []string {
	found, _ := filepath.Glob(c.path(node, "data", "raft", pattern))
	return found
}

func (c *damaged) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *damaged) end(node int, signal syscall.Signal) {
	c.t.Helper()
	harness.Signal(c.t, c.Nodes[node].PID, signal)
	harness.Within(c.t, 30*time.Second, "the node ends", func() bool { return !harness.Alive(c.Nodes[node].PID) })
}

func (c *damaged) start(node int) { c.Restart(c.t, c.Nodes[node]) }

// configure restarts the control nodes with more settings.
func (c *damaged) configure(settings string) {
	c.t.Helper()
	for node := range 3 {
		c.end(node, syscall.SIGKILL)
		old, err := os.ReadFile(c.path(node, "config.yaml"))
		c.must(err)
		c.must(os.WriteFile(c.path(node, "config.yaml"), append(old, settings...), 0o600))
		c.start(node)
	}
	c.healed()
}

// submit returns the ID of a waiting task that the node 0 has accepted.
func (c *damaged) submit(req api.TaskRequest) string {
	c.t.Helper()
	req.Image, req.Timeouts.Queue = harness.Busybox, api.Duration(time.Hour)
	var body []byte
	harness.Within(c.t, 30*time.Second, "a task is accepted", func() (ok bool) {
		var status int
		status, _, body = c.Call(0, http.MethodPost, "/v2/tasks", req)
		return status == http.StatusAccepted
	})
	return harness.DecodeJSON[api.Task](c.t, body).ID
}

// healed waits until all three nodes are ready and vote.
func (c *damaged) healed() {
	c.t.Helper()
	harness.Within(c.t, time.Minute, "three control nodes are ready and vote", func() bool {
		for node := range 3 {
			if strings.Contains(c.log(node), "panic:") {
				c.t.Fatalf("%s has panicked", c.Nodes[node].Name)
			}
		}
		if !c.LedByOne() {
			return false
		}
		_, _, body := c.Get(0, "/v2/cluster")
		voters := harness.DecodeJSON[api.Cluster](c.t, body).Voters
		return len(voters) == 3 && !slices.ContainsFunc(voters, func(v api.Voter) bool { return !v.Voter })
	})
}

func (c *damaged) log(node int) string {
	text, _ := os.ReadFile(c.path(node, "daemon.log")) // a missing log contains nothing
	return string(text)
}

// everywhere checks that every node has a task with the given text.
func (c *damaged) everywhere(id, text string) {
	c.t.Helper()
	for node := range 3 {
		if status, _, body := c.Get(node, "/v2/tasks/"+id); status != http.StatusOK || !bytes.Contains(body, []byte(text)) {
			c.t.Errorf("%s: got %d %.300s, want the task with %s", c.Nodes[node].Name, status, body, text)
		}
	}
}

// named checks that a node has logged the name of its damaged file.
func (c *damaged) named(node int, file string) {
	c.t.Helper()
	if !strings.Contains(c.log(node), file+" is damaged") {
		c.t.Errorf("the log of %s does not say that %s is damaged", c.Nodes[node].Name, file)
	}
}

// othersWarn waits until the node 0 shows a warning about another node.
func (c *damaged) othersWarn(text string) {
	c.t.Helper()
	harness.Within(c.t, 30*time.Second, "c1 warns that "+text, func() bool {
		_, _, body := c.Get(0, "/v2/cluster")
		return bytes.Contains(body, []byte(text))
	})
}

// find returns the offset of text in a file.
func (c *damaged) find(file, text string) int64 {
	c.t.Helper()
	content, err := os.ReadFile(file)
	c.must(err)
	at := bytes.Index(content, []byte(text))
	if at < 0 {
		c.t.Fatalf("%s does not contain %s", file, text)
	}
	return int64(at)
}

func (c *damaged) overwrite(file, old, changed string) {
	c.t.Helper()
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	c.must(err)
	defer f.Close()
	_, err = f.WriteAt([]byte(changed), c.find(file, old))
	c.must(err)
}

func echo(text string) api.TaskRequest { return api.TaskRequest{Command: []string{"echo", text}} }

func TestAChangedByteInTheLogIsNotApplied(t *testing.T) {
	t.Parallel()
	c := newDamaged(t)
	id := c.submit(echo("PAY-1000"))
	c.submit(echo("a later task"))
	c.everywhere(id, "PAY-1000")
	c.end(1, syscall.SIGTERM)
	file := c.files(1, "wal/*.wal")[0]
	c.overwrite(file, "PAY-1000", "PAY-9000")
	c.start(1)
	c.healed()
	c.everywhere(id, "PAY-1000")
	c.named(1, file)
	harness.Within(t, 2*time.Minute, "the replicas are found equal", func() bool {
		status, _, _ := c.Ecsctl("cluster", "status", "--endpoint", c.Endpoints[1])
		return strings.Contains(status, "c1, c2, c3 equal") && strings.Contains(status, "c2 replaced its data")
	})
	c.othersWarn("c2 has found damaged files")
}

func TestACutLogErasesNoTask(t *testing.T) {
	t.Parallel()
	c := newDamaged(t)
	c.end(2, syscall.SIGTERM)
	ids := []string{c.submit(echo("ACCEPTED-1")), c.submit(echo("ACCEPTED-2"))}
	c.end(0, syscall.SIGKILL)
	c.end(1, syscall.SIGKILL)
	file := c.files(1, "wal/*.wal")[0]
	c.must(os.Truncate(file, c.find(file, "ACCEPTED-1")))
	c.start(1)
	c.start(2)
	harness.Within(t, time.Minute, "c2 gives up, or serves", func() bool {
		status, _, _ := c.Get(1, "/v2/tasks")
		return status == http.StatusOK || strings.Contains(c.log(1), "found no intact majority") && !harness.Alive(c.Nodes[1].PID)
	})
	if !harness.Alive(c.Nodes[1].PID) {
		c.start(1) // as systemd would
	}
	c.start(0)
	c.healed()
	for _, id := range ids {
		c.everywhere(id, "ACCEPTED")
	}
	c.named(1, file)
}

func TestACutOlderSegmentHeals(t *testing.T) {
	t.Parallel()
	c := newDamaged(t)
	id := c.submit(echo("FIRST"))
	large := api.TaskRequest{Command: []string{"cat"}, Stdin: &api.Content{Data: strings.Repeat("x", 200<<10)}}
	for len(c.files(1, "wal/*.wal")) < 2 {
		c.submit(large)
	}
	c.end(1, syscall.SIGTERM)
	file := c.files(1, "wal/*.wal")[0]
	c.must(os.Truncate(file, 1<<20))
	c.start(1)
	c.healed()
	c.everywhere(id, "FIRST")
	c.named(1, file)
}

func TestDamagedSnapshotsHeal(t *testing.T) {
	t.Parallel()
	c := newDamaged(t)
	c.configure("snapshot_entries: 50\nsnapshot_interval: 1s\n")
	id := c.submit(echo("IN-THE-SNAPSHOT"))
	harness.Within(t, time.Minute, "c2 has two snapshots", func() bool {
		c.submit(echo("more"))
		return len(c.files(1, "snapshots/*[0-9]/state.bin")) > 1
	})
	c.end(1, syscall.SIGTERM)
	snapshots := c.files(1, "snapshots/*[0-9]/state.bin")
	for _, file := range snapshots {
		c.overwrite(file, "echo", "rmrf")
	}
	c.start(1)
	c.healed()
	c.everywhere(id, "IN-THE-SNAPSHOT")
	c.named(1, "state.bin")
}

// The database is read again at the next election.
func TestDamageToARunningNodeHealsWithoutAServiceManager(t *testing.T) {
	t.Parallel()
	c := newDamaged(t)
	id := c.submit(echo("KEPT"))
	name := c.leaderNode(t).Name
	leader := slices.IndexFunc(c.Nodes, func(n harness.Node) bool { return n.Name == name })
	victim := (leader + 1) % 3
	file := c.files(victim, "wal/wal-meta.db")[0]
	c.must(os.Truncate(file, 0))
	c.end(leader, syscall.SIGKILL)
	harness.Within(t, time.Minute, "the node notices", func() bool { return strings.Contains(c.log(victim), "restarting in order to heal") })
	c.start(leader)
	c.healed()
	c.everywhere(id, "KEPT")
	c.named(victim, file)
}

func TestANodeWithLittleFreeSpaceWarnsAndRestarts(t *testing.T) {
	t.Parallel()
	c := newDamaged(t)
	c.end(1, syscall.SIGTERM)
	data := c.path(1, "data")
	run := func(script string) {
		t.Helper()
		if out, err := exec.Command("sh", "-ec", script, "sh", data).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
	}
	run(`mv "$1" "$1.old"; mkdir "$1"; mount -t tmpfs -o size=2g,mode=700 ecs-test "$1"`)
	t.Cleanup(func() { run(`umount --lazy "$1"`) })
	run(`cp -a --sparse=never "$1.old/." "$1"`)
	leave := func(mib int) {
		run(fmt.Sprintf(`mount -o remount,size=$(($(df -k --output=used "$1" | tail -n 1) + %d))k "$1"`, mib<<10))
	}
	health := func() api.Health {
		_, _, body := c.Get(1, "/v2/cluster")
		return harness.DecodeJSON[api.Cluster](t, body).Health
	}
	c.start(1)
	c.healed()
	if got := health(); len(got.Warnings) > 0 {
		t.Errorf("got %q with almost 2 GiB free", got.Warnings)
	}
	leave(232)
	if got := health(); !got.Ready || !strings.Contains(fmt.Sprint(got.Warnings), "MiB free") {
		t.Errorf("got %+v with 232 MiB free, want a ready node with a warning", got)
	}
	c.othersWarn("c2 has less than 1024 MiB free")
	c.end(1, syscall.SIGTERM)
	c.start(1)
	c.healed()
	leave(100)
	if got := health(); got.Ready {
		t.Errorf("got %+v on a disk on which the node could not start", got)
	}
}
