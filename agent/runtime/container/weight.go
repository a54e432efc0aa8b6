package container

import (
	"cmp"
	"os"

	"ecs/internal/cgroup"
	"ecs/internal/task"
)

// StartMilliCPU returns the reservation whose CPU weight a container has until its program starts. With the tiny
// weight of a sandbox, a start on a busy node would take many seconds, and all other starts would wait behind it.
func StartMilliCPU(r task.Resources) int64 {
	if os.Geteuid() != 0 { // only root can lower the weight afterwards
		return ownMilliCPU(r)
	}
	return max(r.MilliCPU, task.DefaultMilliCPU)
}

func ownMilliCPU(r task.Resources) int64 { return cmp.Or(r.MilliCPU, task.DefaultMilliCPU) }

// weight holds the reservations for a container's CPU weight while its program runs, and before.
type weight struct{ own, start int64 }

func weightFor(r task.Resources) weight { return weight{ownMilliCPU(r), StartMilliCPU(r)} }

// lower has to be called once, before the program starts.
func (w weight) lower(dir string) error {
	if w.own == w.start {
		return nil
	}
	return cgroup.ScaleWeight(dir, w.own, w.start)
}

// raise is for a container whose program has ended or is being killed.
func (w weight) raise(dir string) {
	if w.own != w.start {
		cgroup.Hurry(dir)
	}
}
