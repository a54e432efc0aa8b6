//go:build full

package system

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// holder is a process that might keep something for each command.
type holder struct {
	name        string
	pid         int
	descriptors int
	resident    int64
}

type holders []holder

func descriptorsOf(t *testing.T, pid int) int {
	t.Helper()
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		t.Fatal(err)
	}
	return len(open)
}

// holdersOf measures the processes that a call into the container passes, in a cluster with one node of each kind.
func (c *cluster) holdersOf(t *testing.T, k harness.Container) holders {
	t.Helper()
	all := holders{{name: "init", pid: k.Init}, {name: "agent", pid: c.Agents()[0].PID}, {name: "control node", pid: c.Nodes[0].PID}}
	for i, h := range all {
		all[i].descriptors, all[i].resident = descriptorsOf(t, h.pid), harness.Memory(t, h.pid, "RssAnon")
	}
	return all
}

// grewAtMost checks the memory. The limit must leave room for garbage that is not collected yet.
func (all holders) grewAtMost(t *testing.T, most int64) {
	t.Helper()
	for _, h := range all {
		now := harness.Memory(t, h.pid, "RssAnon")
		t.Logf("the %s had %d KiB, and has %d KiB", h.name, h.resident>>10, now>>10)
		if now-h.resident > most {
			t.Errorf("the %s has grown by %d KiB, want at most %d", h.name, (now-h.resident)>>10, most>>10)
		}
	}
}

// closedAll waits until the descriptors of the calls are closed.
func (all holders) closedAll(t *testing.T) {
	t.Helper()
	const others = 4 // gossip and probes open connections at any time
	for _, h := range all {
		harness.Within(t, 10*time.Second, fmt.Sprintf("the %s has about %d descriptors again", h.name, h.descriptors), func() bool {
			return descriptorsOf(t, h.pid) <= h.descriptors+others
		})
	}
}

func (c *cluster) applied(t *testing.T) uint64 {
	t.Helper()
	_, _, body := c.Get(0, "/v2/cluster")
	return harness.DecodeJSON[api.Cluster](t, body).Applied
}

// written returns how many bytes the only running command has written to its standard output.
func (b box) written(t *testing.T) int64 {
	t.Helper()
	running, err := b.Commands(t.Context())
	if err != nil || len(running) != 1 {
		t.Fatalf("got %d running commands, %v, want one", len(running), err)
	}
	return running[0].Stdout.Bytes
}

func (b box) kill(t *testing.T, name string) *api.Exec {
	t.Helper()
	if err := b.Signal(t.Context(), name, "KILL"); err != nil {
		t.Fatalf("kill %s: %v", name, err)
	}
	ended, err := b.Wait(t.Context(), name)
	if err != nil {
		t.Fatalf("wait for %s: %v", name, err)
	}
	return ended
}

// stuck is a writer that takes nothing until its context ends.
type stuck struct{ ctx context.Context }

func (s stuck) Write([]byte) (int, error) {
	<-s.ctx.Done()
	return 0, s.ctx.Err()
}

// The parts run one after the other, because they measure the same agent.
func TestSandboxCommandsAreBounded(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a", "--agent-cpus", "2")
	t.Run("1,000 in a row and 100 at once", c.commandsLeakNothing)
	t.Run("output without end", c.endlessOutputIsBounded)
}

func (c *cluster) commandsLeakNothing(t *testing.T) {
	b := c.openBox(t, api.TaskRequest{})
	k := c.ContainerOf(t, b.ID())
	inARow := func(n int) {
		for i := range n {
			if got := b.must(t, api.ExecRequest{Command: []string{"echo", strconv.Itoa(i)}}); got != fmt.Sprintln(i) {
				t.Fatalf("command %d printed %q", i, got)
			}
		}
	}
	inARow(50) // buffers and heaps reach their usual size
	before, processes, entries := c.holdersOf(t, k), len(k.Processes()), c.applied(t)
	inARow(1000)
	before.closedAll(t)
	before.grewAtMost(t, 16<<20)

	const atOnce = 100
	harness.ForEach(atOnce, atOnce, func(i int) {
		if _, err := b.Start(t.Context(), api.ExecRequest{Name: fmt.Sprint("cat-", i), Command: []string{"cat"}, OpenStdin: true}); err != nil {
			t.Errorf("start command %d: %v", i, err)
		}
	})
	if running, err := b.Commands(t.Context()); err != nil || len(running) != atOnce {
		t.Fatalf("got %d running commands, %v, want %d", len(running), err, atOnce)
	}
	harness.ForEach(atOnce, atOnce, func(i int) {
		name := fmt.Sprint("cat-", i)
		if err := b.Input(t.Context(), name, 0, []byte(name), true); err != nil {
			t.Errorf("input of %s: %v", name, err)
		} else if got, err := b.Wait(t.Context(), name); err != nil || got.Stdout.Data != name {
			t.Errorf("%s: got %+v, %v, want its own input", name, got, err)
		}
	})
	b.client.Close() // its idle connections are descriptors of the control node
	before.closedAll(t)
	before.grewAtMost(t, 32<<20)
	if left := k.Processes(); len(left) != processes {
		t.Errorf("the container has the processes %v, want %d", left, processes)
	}
	if states := b.sh(t, "cat /proc/[0-9]*/stat"); strings.Contains(states, ") Z ") {
		t.Errorf("zombies are left:\n%s", states)
	}
	// The agent may report something of its own meanwhile.
	if added := c.applied(t) - entries; added > 5 {
		t.Errorf("the commands have added %d entries to the log", added)
	}
}

func (c *cluster) endlessOutputIsBounded(t *testing.T) {
	const memory = 32 << 20 // the least that a sandbox may have
	b := c.openBox(t, api.TaskRequest{Resources: api.Resources{Memory: memory}})
	before := c.holdersOf(t, c.ContainerOf(t, b.ID()))
	b.start(t, api.ExecRequest{Name: "yes", Command: []string{"yes", strings.Repeat("y", 1000)}})
	harness.Within(t, time.Minute, "without a reader, it prints more than the task's memory holds", func() bool { return b.written(t) > 4*memory })
	before.grewAtMost(t, 16<<20)

	ctx, leave := context.WithCancel(t.Context())
	left := make(chan struct{})
	go func() {
		defer close(left)
		_, _ = b.Follow(ctx, "yes", stuck{ctx}, io.Discard) // it fails when it leaves
	}()
	var last, unchanged int64
	harness.Within(t, time.Minute, "the command waits for a reader that takes nothing", func() bool {
		if now := b.written(t); now != last {
			last, unchanged = now, 0
		}
		unchanged++
		return unchanged > 10
	})
	before.grewAtMost(t, 32<<20)
	b.sh(t, "true") // other calls are not held up
	leave()
	<-left
	harness.Within(t, 10*time.Second, "the command continues without that reader", func() bool { return b.written(t) > last })

	if out := b.kill(t, "yes").Stdout; !out.Truncated || len(out.Data) == 0 || len(out.Data) > 1<<20 {
		t.Errorf("got %d of %d bytes, truncated: %t; want at most the last MiB", len(out.Data), out.Bytes, out.Truncated)
	}
}
