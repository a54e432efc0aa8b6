//go:build full

package system

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/scale"
)

// mishap is something that a command does to its sandbox.
type mishap struct {
	script string
	pids   int64
	memory api.Size // 0: the least that a sandbox may have
	// lasts means that the script never ends, and prints something once it has done its harm.
	lasts bool
	// blocksForks means that a shell may get no further until the processes are ended.
	blocksForks bool
	shortage    string // what the script's result must mention
}

// fillPids leaves no process free. A shell exits when it cannot fork, which makes room for one more.
const fillPids = `(while :; do sleep 1000 & done) >/dev/null 2>&1; sleep 1000 >/dev/null 2>&1 &`

// busyLoops starts all its processes before they begin to compute.
const busyLoops = `mkfifo /go; exec 3<>/go 4</go; for n in $(seq 200); do (exec 3<&-; read x <&4; while :; do :; done) & done; echo busy; exec sleep 1000 3<&-`

var mishaps = map[string]mishap{
	"kill by name":         {script: `for p in /proc/[0-9]*; do grep -qE 'ser[v]e|e[c]s' $p/cmdline && kill ${p#/proc/}; done`},
	"kill all ids":         {script: `for p in $(seq 1 300); do [ $p = $$ ] || kill -KILL $p; done; kill -KILL -1`},
	"stop all":             {script: `kill -STOP -1 1 $PPID`},
	"signal storm":         {script: `all=$(ls /proc/1/task); for n in $(seq 20); do for s in $(seq 64); do kill -$s $all; done; done`},
	"no pids":              {script: fillPids, pids: 32},
	"endless forks":        {script: `exec /refill`, pids: 32, lasts: true, blocksForks: true},
	"busy loops":           {script: busyLoops, pids: 512, memory: 256 << 20, lasts: true, blocksForks: true},
	"one large process":    {script: `dd if=/dev/zero of=/dev/null bs=100M count=1; true`, shortage: "32 MiB"},
	"many small processes": {script: `exec >/dev/null 2>&1; while :; do sleep 1000 & done`, pids: 1024, shortage: "32 MiB"},
	"closed root":          {script: `chmod 700 /`},
}

func TestSandboxSurvivesItsCommands(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a", "--agent-cpus", "2")
	for name, m := range mishaps {
		t.Run(name, func(t *testing.T) { c.survives(t, m) })
	}
	t.Run("removed working directory", func(t *testing.T) {
		b := c.openBox(t, api.TaskRequest{Workdir: "/work"})
		b.sh(t, "rmdir /work")
		if _, err := b.Run(t.Context(), api.ExecRequest{Command: []string{"true"}}); err == nil || !strings.Contains(err.Error(), `working directory "/"`) {
			t.Errorf("got %v, want a refusal with the remedy", err)
		}
		b.must(t, api.ExecRequest{Command: []string{"mkdir", "/work"}, Workdir: "/"})
		b.sh(t, "true")
	})
	t.Run("closed root and a restart of the agent", func(t *testing.T) {
		b := c.openBox(t, api.TaskRequest{})
		b.sh(t, "chmod 700 /")
		harness.Signal(t, c.Agents()[0].PID, syscall.SIGKILL)
		c.Restart(t, c.Agents()[0])
		b.sh(t, "true")
	})
	t.Run("memory that no kill frees", c.survivesFilesInMemory)
	t.Run("processes that fill what is borrowed", c.survivesAFullLoan)
	t.Run("a loop that stops each new process", func(t *testing.T) {
		b := c.openBox(t, api.TaskRequest{Capabilities: "docker"})
		b.start(t, api.ExecRequest{Command: harness.Sh(`echo on; while :; do kill -STOP -1; done 2>/dev/null`)})
		harness.Within(t, time.Minute, "the loop runs", func() bool { return b.written(t) > 0 })
		var starting sync.WaitGroup
		defer starting.Wait()
		starting.Go(func() { _, _ = b.Start(t.Context(), api.ExecRequest{Command: []string{"sleep", "1000"}}) }) // it may be killed
		harness.Within(t, time.Minute, "the stopped process is listed", func() bool {
			all, _ := b.Processes(t.Context())
			return len(all) == 2 && all[1].State == "T"
		})
		if err := b.SignalProcess(t.Context(), api.AllProcesses, "KILL"); err != nil {
			t.Fatal(err)
		}
		b.sh(t, "true")
	})
	t.Run("output through a child", func(t *testing.T) {
		b := c.openBox(t, api.TaskRequest{})
		// The child writes only after its parent has ended.
		if got := b.sh(t, `(while kill -0 $$ 2>/dev/null; do :; done; usleep 50000; echo result) &`); got != "result\n" {
			t.Errorf("got %q", got)
		}
	})
}

func (c *cluster) survives(t *testing.T, m mishap) {
	ctx := t.Context()
	// With the low CPU limit of the long tests, the kernel also throttles the busy loops.
	b := c.openBox(t, api.TaskRequest{Capabilities: "docker", Resources: api.Resources{Memory: cmp.Or(m.memory, 32<<20), CPULimit: api.CPU(scale.Of(2000, 500)), Pids: m.pids}})
	b.Sandbox = c.Client(t, api.WithPatience(0)).Sandbox(b.ID()) // each call has to work at its first try
	limits := `cd /sys/fs/cgroup; cat pids.max pids/pids.max 2>/dev/null; true`
	before := b.sh(t, limits)
	b.sh(t, "echo kept >/work")
	if strings.Contains(m.script, "/refill") {
		b.install(t, "refill")
	}
	if req := (api.ExecRequest{Command: harness.Sh(m.script)}); m.lasts {
		b.start(t, req)
		harness.Within(t, time.Minute, "the script has done its harm", func() bool { return b.written(t) > 0 })
	} else if got, err := b.Run(ctx, req); err != nil || !strings.Contains(got.Shortage, m.shortage) {
		t.Fatalf("got %+v, %v, want a result that mentions %q", got, err, m.shortage)
	}

	harness.ForEach(12, 6, func(int) {
		if got, err := b.read(ctx, "/work"); got != "kept\n" {
			t.Errorf("read a file: got %q, %v", got, err)
		}
	})
	if got := b.must(t, api.ExecRequest{Command: []string{"cat", "/work"}}); got != "kept\n" {
		t.Errorf("a single process has read %q", got)
	}
	if !m.blocksForks {
		b.sh(t, "cat /work | grep kept")
	}
	if all, err := b.Processes(ctx); err != nil || m.pids > 0 && len(all) < 10 {
		t.Errorf("got %d processes, %v", len(all), err)
	}
	if err := b.SignalProcess(ctx, api.AllProcesses, "KILL"); err != nil {
		t.Fatal(err)
	}
	harness.Within(t, time.Minute, "no process is left", func() bool {
		all, err := b.Processes(ctx)
		return err == nil && len(all) == 0
	})
	harness.Within(t, time.Minute, fmt.Sprint("the limit of processes is again ", before), func() bool { return b.sh(t, limits) == before })
}
