//go:build full

package system

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/internal/cgroup"
	"ecs/internal/task"
	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/engine"
)

const (
	tightMemory, tightPids = 768 << 20, 1000
	// glutton allocates until it is killed.
	glutton = "exec tail /dev/zero"
)

// tightNode is a cluster whose daemons and containers share a limited cgroup. The agent believes that it has more.
type tightNode struct {
	*cluster
	other *cluster // with the key of a second team
	group string
}

func runOnHost(t *testing.T, script string, args ...string) string {
	t.Helper()
	out, err := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func newTightNode(t *testing.T) *tightNode {
	t.Helper()
	harness.Prepare(t)
	n := &tightNode{group: fmt.Sprint("/ecs-test-tight-", os.Getpid())}
	t.Cleanup(func() {
		if err := cgroup.Remove(context.Background(), n.group); err != nil {
			t.Error(err)
		}
	})
	runOnHost(t, `cd /sys/fs/cgroup; if [ -e cgroup.controllers ]; then mkdir -p .$1/daemons; else mkdir -p memory$1/daemons pids$1/daemons; fi`, n.group)
	for _, err := range []error{cgroup.SetMemoryLimit(cgroup.At(n.group), tightMemory), cgroup.SetPidsLimit(cgroup.At(n.group), tightPids)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	e := engine.Start(t, engine.Options{Flags: []string{"--cgroup-parent", n.group, "--exec-opt", "native.cgroupdriver=cgroupfs"}})
	e.Load(t, harness.Busybox)
	n.cluster = overbookedCluster(t, "--agent-memory", "4GiB", "--docker-host", e.Host())
	n.confineDaemons(t)
	n.other = n.secondTeam(t)
	return n
}

func (n *tightNode) confineDaemons(t *testing.T) {
	t.Helper()
	for _, daemon := range n.Nodes {
		runOnHost(t, `cd /sys/fs/cgroup; for d in . memory pids; do [ ! -d $d$1 ] || echo $2 >$d$1/daemons/cgroup.procs; done`, n.group, strconv.Itoa(daemon.PID))
	}
}

func (c *cluster) ecsctlSays(t *testing.T, args ...string) string {
	t.Helper()
	out, said, code := c.Ecsctl(args...)
	if code != 0 {
		t.Fatalf("%q: status %d: %s", args, code, said)
	}
	return out
}

func overbookedCluster(t *testing.T, flags ...string) *cluster {
	t.Helper()
	c := ownCluster(t, append([]string{"--controls", "1", "--agents", "1", "--zones", "a", "--agent-cpus", "2"}, flags...)...)
	c.ecsctlSays(t, "cluster", "set", "overbook_memory=true")
	return c
}

func (c *cluster) secondTeam(t *testing.T) *cluster {
	t.Helper()
	key := harness.DecodeJSON[struct{ ID, Secret string }](t, []byte(c.ecsctlSays(t, "keys", "create", "--team", "second", "--json")))
	return &cluster{c.WithKey(key.ID, key.Secret)}
}

// reserving returns a request with a reservation and a limit in MiB.
func reserving(reservation, limit api.Size) api.TaskRequest {
	return api.TaskRequest{Resources: api.Resources{MemoryReservation: reservation << 20, Memory: limit << 20, Pids: 4096}}
}

// keep starts a process dd that keeps that many MiB, and returns when it has them.
func (b box) keep(t *testing.T, mib int) {
	t.Helper()
	b.sh(t, "rm -f /kept; mkfifo /kept")
	b.start(t, api.ExecRequest{Command: harness.Sh(fmt.Sprintf("dd if=/dev/zero bs=%dM count=1 | { head -c 1 >/kept; sleep 1h; }", mib))})
	b.sh(t, "cat /kept >/dev/null")
}

// loses runs a script that must end because of a shortage.
func (b box) loses(t *testing.T, script string, want ...string) {
	t.Helper()
	got, err := b.Run(t.Context(), api.ExecRequest{Command: harness.Sh(script)})
	if err != nil {
		t.Errorf("%s: %v", script, err)
		return
	}
	for _, part := range want {
		if !strings.Contains(got.Shortage, part) {
			t.Errorf("%s: got code %d, %q and the shortage %q, want one with %q", script, *got.ExitCode, got.Stderr.Data, got.Shortage, part)
		}
	}
}

// cgroupOf returns the cgroup of a sandbox, which it finds by a file in it.
func (n *tightNode) cgroupOf(t *testing.T, b box) (dir, root string) {
	t.Helper()
	b.sh(t, "touch /"+b.ID())
	all, _ := cgroup.Pids(cgroup.At(n.group))
	for _, pid := range all {
		root = fmt.Sprintf("/proc/%d/root", pid)
		if _, err := os.Stat(filepath.Join(root, b.ID())); err == nil {
			if dir, err := cgroup.Of(pid); err == nil {
				return dir, root
			}
		}
	}
	t.Fatalf("task %s is not in the limited cgroup", b.ID())
	return "", ""
}

func TestOverbookedSandboxesHarmNobodyElse(t *testing.T) {
	t.Parallel()
	n := newTightNode(t)
	// Both have larger processes than the gluttons get, so the kernel alone would pick them.
	job := reserving(0, 200)
	job.Command = harness.Sh("until [ -e /end ]; do sleep 0.2; done; pidof dd")
	reserved, modest := n.other.openBox(t, job), n.other.openBox(t, reserving(200, 1024))
	reserved.keep(t, 160)
	modest.keep(t, 160)
	var greedy []box
	for range 5 {
		greedy = append(greedy, n.openBox(t, reserving(16, 1024)))
	}
	atOnce := func(script string) func(*testing.T, []box) {
		return func(t *testing.T, all []box) {
			harness.ForEach(len(all), len(all), func(i int) { all[i].loses(t, script, "node ran short of memory") })
		}
	}
	for _, part := range []struct {
		name string
		run  func(*testing.T, []box)
	}{
		{"all allocate at once", atOnce(glutton)},
		{"many small processes", atOnce("for i in 1 2 3 4 5 6; do tail /dev/zero & done; wait")},
		{"while the agent is stopped", n.kernelChooses},
		{"all fork at once", n.forkLoopsAreHeld},
	} {
		t.Run(part.name, func(t *testing.T) {
			part.run(t, greedy)
			for _, b := range greedy {
				b.sh(t, "true")
			}
			reserved.sh(t, "pidof dd")
			modest.sh(t, "pidof dd")
		})
	}
	_, _ = reserved.Start(t.Context(), api.ExecRequest{Command: []string{"touch", "/end"}}) // the task may end before the answer
	if got := n.Await(t, reserved.ID(), time.Minute); got.Outcome != api.OutcomeExited || *got.ExitCode != 0 || got.Reason != "" {
		t.Errorf("the task within its reservation ended %s (%s), want code 0", got.Outcome, got.Reason)
	}
	for _, node := range n.ListNodes(t) {
		if node.Status != "ready" || node.Unfit != "" {
			t.Errorf("the node is %s (%s), want it ready", node.Status, node.Unfit)
		}
	}
}

func (n *tightNode) kernelChooses(t *testing.T, all []box) {
	var roots []string
	for _, b := range all {
		_, root := n.cgroupOf(t, b)
		roots = append(roots, root)
		b.start(t, api.ExecRequest{Name: "alone", Command: harness.Sh("until [ -e /go ]; do sleep 0.05; done; tail /dev/zero; touch /killed")})
	}
	agent := n.Agents()[0].PID
	harness.Signal(t, agent, syscall.SIGSTOP)
	defer harness.Signal(t, agent, syscall.SIGCONT)
	runOnHost(t, "for root; do touch $root/go; done", roots...)
	harness.Within(t, time.Minute, "the kernel has killed a process", func() bool {
		return slices.ContainsFunc(roots, func(root string) bool { _, err := os.Stat(root + "/killed"); return err == nil })
	})
	harness.Signal(t, agent, syscall.SIGCONT)
	for _, b := range all {
		if got, err := b.Wait(t.Context(), "alone"); err != nil || !strings.Contains(got.Shortage, "node ran short of memory") {
			t.Errorf("got %+v, %v, want a shortage of memory", got, err)
		}
	}
}

func (n *tightNode) forkLoopsAreHeld(t *testing.T, all []box) {
	all = all[:2]
	var groups []string
	for _, b := range all {
		dir, _ := n.cgroupOf(t, b)
		groups = append(groups, dir)
		b.start(t, api.ExecRequest{Command: []string{"tail", "-f", "/dev/null"}})
	}
	// The shell ends at the first process that it is refused.
	harness.ForEach(len(all), len(all), func(i int) {
		all[i].loses(t, "sh -c 'while :; do sleep 1h & usleep 3000; done' >/dev/null 2>&1", task.ShortOfPids)
	})
	agent := n.Agents()[0]
	harness.Signal(t, agent.PID, syscall.SIGKILL)
	n.Restart(t, agent)
	n.confineDaemons(t)
	n.Back(t, agent)
	for i, b := range all {
		if limit := cgroup.PidsLimit(groups[i]); limit >= tightPids {
			t.Errorf("a sandbox may have %d processes while the node is short", limit)
		}
		b.must(t, api.ExecRequest{Command: []string{"pidof", "tail"}})
	}
	for i, b := range all {
		b.sh(t, "killall sleep; true") // the agent may be killing some too
		harness.Within(t, time.Minute, "the limit is restored", func() bool { return cgroup.PidsLimit(groups[i]) >= 4096 })
	}
}

// The machine has plenty here. Only the limits of the tasks bound what they take.
func TestOverbookedTasksStayWithinTheAgentsCapacity(t *testing.T) {
	t.Parallel()
	c := overbookedCluster(t, "--agent-memory", "300MiB", "--warm-count", "1")
	const much = "exec dd if=/dev/zero of=/dev/null bs=160M"
	larger, further := c.openBox(t, reserving(150, 256)), c.openBox(t, reserving(16, 256))
	larger.keep(t, 180)

	further.start(t, api.ExecRequest{Command: []string{"sleep", "1h"}})
	further.sh(t, "dd if=/dev/zero of=/cached bs=1M count=150; cat /cached /cached >/dev/null")
	further.loses(t, much, "with a reservation of 16MiB, so one of its processes was killed")
	further.sh(t, "pidof sleep")
	further.loses(t, "dd if=/dev/zero of=/dev/shm/big bs=1M count=160; sleep 1h", "/dev/shm were deleted")
	further.sh(t, "while [ -e /dev/shm/big ]; do sleep 0.1; done; test -s /cached")

	run := func(script string) api.Task {
		req := reserving(16, 256)
		req.Image, req.Command = harness.Busybox, harness.Sh(script)
		return c.Run(t, 0, req)
	}
	if got := run(much); got.Outcome != api.OutcomeOOMKilled || !strings.Contains(got.Reason, "reservation of 16MiB") || got.Hint != "" {
		t.Errorf("a killed program: got %s (%s) and the hint %q", got.Outcome, got.Reason, got.Hint)
	}
	if got := run("(" + much + "); exit 3"); got.Outcome != api.OutcomeExited || !strings.Contains(got.Hint, "memory_reservation") {
		t.Errorf("a killed child: got %s (%s) and the hint %q", got.Outcome, got.Reason, got.Hint)
	}

	got := run("(" + much + "); exit 0")
	if got.Outcome != api.OutcomeOOMKilled || !strings.Contains(got.Reason, "reservation of 16MiB") {
		t.Errorf("a killed child that the program ignores: got %s (%s)", got.Outcome, got.Reason)
	}

	// System V shared memory outlives its process, and the agent does not remove it.
	if err := further.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	withPerl := reserving(16, 256)
	withPerl.Image = harness.Debian(t)
	further = c.openBox(t, withPerl)
	further.sh(t, `perl -e 'shmwrite(shmget(0, 63<<20, 0600), "x", 0, 63<<20) or die $!'`)
	c.openBox(t, reserving(0, 80)).keep(t, 50)
	if got := c.Await(t, further.ID(), time.Minute); got.Outcome != api.OutcomeOOMKilled || !strings.Contains(got.Reason, "it was ended") {
		t.Errorf("memory without a process: got %s (%s)", got.Outcome, got.Reason)
	}
	larger.sh(t, "pidof dd")
}
