package cgroup

import (
	"fmt"
	"strconv"
)

// weightFile is the file with a cgroup's CPU weight. v1 and v2 have different scales.
type weightFile struct {
	dir, name    string
	least, usual int64
}

func weightOf(dir string) weightFile {
	if unified(dir) {
		return weightFile{dir, "cpu.weight", 1, 100}
	}
	return weightFile{sibling(dir, "cpu"), "cpu.shares", 2, 1024}
}

// Weight returns a cgroup's CPU weight, or 0 if it has none.
func Weight(dir string) int64 {
	f := weightOf(dir)
	return number(f.dir, f.name)
}

// SetWeight changes a cgroup's CPU weight, but not to less than the kernel accepts. It ignores a removed cgroup.
func SetWeight(dir string, weight int64) error {
	f := weightOf(dir)
	if f.dir == "" {
		return nil
	}
	if err := write(f.dir, f.name, strconv.FormatInt(max(weight, f.least), 10)); err != nil && !isGone(err) {
		return fmt.Errorf("change the CPU weight: %w", err)
	}
	return nil
}

// RaiseWeight gives a cgroup at least the kernel's default CPU weight. With a tiny one, its processes need many seconds
// to end on a busy machine.
func RaiseWeight(dir string) {
	if usual := weightOf(dir).usual; Weight(dir) < usual {
		_ = SetWeight(dir, usual) // a failure costs only time
	}
}
