package container

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/task"
)

func TestShortagesStayBounded(t *testing.T) {
	dir := Dir{Path: t.TempDir()}
	for i := range 200 {
		why := strconv.Itoa(i) + strings.Repeat("x", initwire.MaxShortage)
		if err := dir.addShortage(why); err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(filepath.Join(dir.Path, initwire.Shortages))
		got, _ := dir.shortages()
		if err != nil || info.Size() > maxShortages || got[len(got)-1] != why[:initwire.MaxShortage-1] {
			t.Fatalf("line %d: got %q in %+v, %v", i, got, info, err)
		}
	}
}

func TestALaterWarningHidesNoKillFromASuccess(t *testing.T) {
	const kill = task.ShortOfMemory + ", so one of its processes was killed"
	c := &container{dir: Dir{Path: t.TempDir()}}
	for _, warning := range []string{kill, task.ShortOfPids + ", so it may have fewer for now"} {
		if err := c.dir.addShortage(warning); err != nil {
			t.Fatal(err)
		}
	}
	if got := c.shortageOf(runtime.Exit{}); got != kill {
		t.Errorf("got %q, want the kill", got)
	}
}

func TestTheKernelPrefersAProcessAboveItsReservation(t *testing.T) {
	const total = 1000 << 20
	rank := func(r task.Resources, used int64) int { return oomScore(r, total) + int(used>>20) }
	above := rank(task.Resources{Memory: total, MemoryReservation: 16 << 20}, 20<<20)
	for size := int64(10 << 20); size <= 950<<20; size += 10 << 20 {
		for _, r := range []task.Resources{{Memory: size}, {Memory: total, MemoryReservation: size}} {
			if within := rank(r, size); within >= above {
				t.Errorf("%+v: got the rank %d, want less than %d", r, within, above)
			}
		}
	}
}
