package cgroup

import (
	"os"
	"path/filepath"
	"testing"
)

func TestGaugesOfCgroupV2(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		controllersFile: "", procsFile: "", "memory.current": "10000\n", "memory.max": "max\n", "pids.max": "70\n",
		"memory.stat":   "anon 1000\nfile 8000\nshmem 3000\ninactive_file 4000\nactive_file 1000\nslab_reclaimable 700\nslab 1000\n",
		"memory.events": "max 0\noom 0\noom_kill 2\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	got := [...]any{HeldMemory(dir), OwnMemoryLimit(dir), PidsLimit(dir), StayedBelowMemoryLimit(dir), len(Upwards(dir))}
	if want := [...]any{int64(4300), int64(0), int64(70), true, 1}; got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}
