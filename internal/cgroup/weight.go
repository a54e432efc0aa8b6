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

// change does nothing if the cgroup has no CPU controller.
func (f weightFile) change(to func(now int64) int64) error {
	now := number(f.dir, f.name)
	if now == 0 || to(now) == now {
		return nil
	}
	if err := write(f.dir, f.name, strconv.FormatInt(to(now), 10)); err != nil {
		return fmt.Errorf("change the CPU weight: %w", err)
	}
	return nil
}

// ScaleWeight multiplies a cgroup's CPU weight by part/whole. It takes no absolute weight, because OCI runtimes
// differ in how they convert one for v2.
func ScaleWeight(dir string, part, whole int64) error {
	f := weightOf(dir)
	return f.change(func(now int64) int64 { return max(now*part/whole, f.least) })
}

// Hurry gives a cgroup at least the kernel's default CPU weight. With a tiny one, its processes need many seconds
// to end on a busy machine.
func Hurry(dir string) {
	f := weightOf(dir)
	_ = f.change(func(now int64) int64 { return max(now, f.usual) }) // a failure costs only time
}
