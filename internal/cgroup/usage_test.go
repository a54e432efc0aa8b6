package cgroup_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"ecs/internal/cgroup"
)

func TestUsageOfV2(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"cgroup.controllers": "cpu memory pids\n",
		"cpu.stat":           "usage_usec 1500\nuser_usec 1000\nsystem_usec 500\n",
		"memory.current":     "4096\n",
		"memory.stat":        "anon 2048\nactive_file 512\ninactive_file 1024\n",
		"memory.peak":        "8192\n",
		"memory.events":      "low 0\nhigh 0\nmax 9\noom 2\noom_kill 1\noom_group_kill 0\n",
		"pids.events":        "max 3\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want := cgroup.Usage{CPU: 1500 * time.Microsecond, MemoryPeak: 8192, OOMKills: 1, RefusedForks: 3}
	if got := cgroup.UsageOf(dir); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := cgroup.Memory(dir); got != 3072 {
		t.Errorf("memory: got %d, want 3072, without the inactive files", got)
	}
	// Linux before 5.19 has no memory.peak.
	if err := os.Remove(filepath.Join(dir, "memory.peak")); err != nil {
		t.Fatal(err)
	}
	want.MemoryPeak = 0
	if got := cgroup.UsageOf(dir); got != want {
		t.Errorf("without its peak: got %+v, want %+v", got, want)
	}
	for _, gone := range []string{"", filepath.Join(dir, "gone")} {
		if got := cgroup.UsageOf(gone); got != (cgroup.Usage{}) {
			t.Errorf("%q: got %+v, want nothing", gone, got)
		}
		if got := cgroup.Memory(gone); got != 0 {
			t.Errorf("%q: got %d bytes, want none", gone, got)
		}
	}
}
