package container

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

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
		if got, _ := dir.lastShortage(); err != nil || info.Size() > maxShortages || got != why[:initwire.MaxShortage-1] {
			t.Fatalf("line %d: got %q in %+v, %v", i, got, info, err)
		}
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
