package cgroup_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"ecs/internal/cgroup"
	"ecs/internal/cgroup/cgrouptest"
)

// bomb forks until it reaches the limit of processes, and keeps trying.
const bomb = `f() { f & f & while :; do sleep 1 & wait; done; }; f 2>/dev/null`

// killSoon kills the cgroup and fails if that takes longer than it should on a loaded
// machine.
func killSoon(t *testing.T, dir string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	began := time.Now()
	if err := cgroup.Kill(ctx, dir); err != nil {
		t.Fatal(err)
	}
	if !cgroup.Empty(dir) {
		t.Error("got processes after the kill, want none")
	}
	t.Logf("killed in %s", time.Since(began))
}

func kinds(t *testing.T, test func(t *testing.T, g *cgrouptest.Group)) {
	t.Run("engine's", func(t *testing.T) { test(t, cgrouptest.Make(t)) })
	t.Run("v2", func(t *testing.T) { test(t, cgrouptest.MakeUnified(t)) })
}

func TestProcessesOfACgroupAreFoundAndKilled(t *testing.T) {
	kinds(t, func(t *testing.T, g *cgrouptest.Group) {
		cmd := g.Run(t, "trap '' TERM INT HUP; sleep 60 & sleep 60 & wait; sleep 60")
		g.Await(t, 3)
		if dir, err := cgroup.Of(cmd.Process.Pid); err != nil || filepath.Base(dir) != filepath.Base(g.Dir) && filepath.Base(filepath.Dir(g.Dir)) != "ecs-test" {
			t.Errorf("got %s, %v, want %s", dir, err, g.Dir)
		}
		if pids, err := cgroup.Pids(g.Dir); err != nil || !slices.Contains(pids, cmd.Process.Pid) || cgroup.Empty(g.Dir) {
			t.Errorf("got %v, %v, want %d among them", pids, err, cmd.Process.Pid)
		}
		killSoon(t, g.Dir)
	})
}

func TestForkBombDoesNotOutrunTheKill(t *testing.T) {
	kinds(t, func(t *testing.T, g *cgrouptest.Group) {
		g.Run(t, bomb)
		g.Await(t, 50)
		killSoon(t, g.Dir)
	})
}

func TestForkBombWithLittleProcessorTimeDiesAtOnce(t *testing.T) {
	g := cgrouptest.Make(t)
	if err := g.Set("cpu.cfs_quota_us", "5000"); err != nil {
		t.Skip("this machine has no quota of v1:", err)
	}
	g.Run(t, bomb)
	g.Await(t, 20)
	killSoon(t, g.Dir)
}

func TestStoppedAndFrozenProcessesDie(t *testing.T) {
	kinds(t, func(t *testing.T, g *cgrouptest.Group) {
		g.Run(t, "sleep 60 & kill -STOP $! $$")
		g.Await(t, 2)
		killSoon(t, g.Dir)
	})
	kinds(t, func(t *testing.T, g *cgrouptest.Group) {
		g.Run(t, "sleep 60 & wait")
		g.Await(t, 2)
		if g.Set("freezer.state", "FROZEN") != nil {
			if err := g.Set("cgroup.freeze", "1"); err != nil {
				t.Fatal(err)
			}
		}
		killSoon(t, g.Dir)
	})
}

func TestProcessesBelowDieToo(t *testing.T) {
	kinds(t, func(t *testing.T, g *cgrouptest.Group) {
		g.Run(t, "sleep 60 & for d; do mkdir -p $d/below/deep; echo $! >$d/below/deep/cgroup.procs; done; wait")
		g.Await(t, 2)
		g.Until(t, 5*time.Second, "one below", func([]int) bool {
			below, _ := cgroup.Pids(filepath.Join(g.Dir, "below"))
			return len(below) == 1
		})
		killSoon(t, g.Dir)
	})
}

func TestKillEndsWithItsContext(t *testing.T) {
	// There is no process that can't be killed, so this one is listed in a directory that
	// only looks like a cgroup.
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte("2147483646\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	if err := cgroup.Kill(ctx, dir); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want %v", err, context.DeadlineExceeded)
	}
}

func TestKernelOfV2IsAskedToKill(t *testing.T) {
	// Without cgroup.kill, the cgroup is frozen and its processes get signals.
	for file, want := range map[string]string{"cgroup.kill": "1", "cgroup.freeze": "1"} {
		dir := t.TempDir()
		for name, text := range map[string]string{"cgroup.procs": "2147483646\n", "cgroup.controllers": "", "cpu.max": "", file: ""} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
		defer cancel()
		_ = cgroup.Kill(ctx, dir) // the file never becomes empty
		for name, want := range map[string]string{file: want, "cpu.max": "max"} {
			if got, err := os.ReadFile(filepath.Join(dir, name)); err != nil || string(got) != want {
				t.Errorf("%s: got %q, %v, want %q", name, got, err, want)
			}
		}
	}
}

func TestWhatIsGoneIsEmpty(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "gone")
	if pids, err := cgroup.Pids(dir); err != nil || len(pids) != 0 {
		t.Errorf("got %v, %v, want none", pids, err)
	}
	if err := cgroup.Kill(context.Background(), dir); err != nil || !cgroup.Empty(dir) || cgroup.Exists(dir) {
		t.Errorf("got %v, want it to be done", err)
	}
	if err := cgroup.Kill(context.Background(), ""); !errors.Is(err, cgroup.ErrUnknown) {
		t.Errorf("got %v, want %v", err, cgroup.ErrUnknown)
	}
	if _, err := cgroup.Of(1 << 30); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want %v", err, fs.ErrNotExist)
	}
}

func TestKillsForMemoryAreCounted(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"cgroup.controllers": "", "memory.events": "low 1\noom 3\noom_kill 2\noom_group_kill 0\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if n, err := cgroup.OOMKills(dir); err != nil || n != 2 {
		t.Errorf("got %d, %v, want 2", n, err)
	}
	if _, err := cgroup.OOMKills(t.TempDir()); !errors.Is(err, cgroup.ErrUnknown) {
		t.Errorf("got %v, want %v", err, cgroup.ErrUnknown)
	}
}

func TestTheLowestMemoryLimitCounts(t *testing.T) {
	top := t.TempDir()
	unit := filepath.Join(top, "ecs.slice", "unit")
	if err := os.MkdirAll(unit, 0o700); err != nil {
		t.Fatal(err)
	}
	limit := func(dir, text string) {
		t.Helper()
		for name, text := range map[string]string{"cgroup.controllers": "memory", "memory.max": text + "\n"} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, tt := range []struct {
		unit, slice string
		want        int64
	}{{"max", "max", 0}, {"1000", "max", 1000}, {"max", "2000", 2000}, {"3000", "2000", 2000}, {"1000", "2000", 1000}} {
		limit(unit, tt.unit)
		limit(filepath.Dir(unit), tt.slice)
		if got := cgroup.MemoryLimit(unit); got != tt.want {
			t.Errorf("%+v: got %d", tt, got)
		}
	}
	if got := cgroup.MemoryLimit(filepath.Join(top, "gone")); got != 0 {
		t.Errorf("got %d for a cgroup that does not exist, want no limit", got)
	}
}
