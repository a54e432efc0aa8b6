//go:build full

package direct_test

import (
	"math/rand/v2"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/google/go-cmp/cmp"

	"ecs/internal/task"
	"ecs/test/images"
)

// limitsView is a script that prints the limits that the kernel applies to a container. It works with cgroup v1 and v2.
const limitsView = `grep ' /dev/shm ' /proc/mounts; cat /proc/self/oom_score_adj /proc/self/limits; cd /sys/fs/cgroup
	grep . memory.max memory.swap.max memory.low memory.high pids.max cpu.max memory/memory.limit_in_bytes memory/memory.memsw.limit_in_bytes \
		memory/memory.soft_limit_in_bytes pids/pids.max cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us cpu/cpu.shares`

func TestOneReferenceGivesEveryTaskTheEnginesLimits(t *testing.T) {
	specs := []task.Spec{
		{Resources: task.Resources{Memory: 16 << 20, Pids: 8, MilliCPU: 10, MilliCPULimit: 333}},
		// This task has the default limits, and must not inherit the limits of the first task.
		{},
		{Resources: task.Resources{Memory: 1 << 40, Pids: task.MaxPids, MilliCPU: 1500, MilliCPULimit: 512_000}},
		{Resources: task.Resources{Memory: 64<<20 + 1, Shm: 4097, MilliCPU: 1999}},
		{Resources: task.Resources{Memory: 1 << 30, MemoryReservation: 8 << 20, Pids: 900, PidsReservation: 9}},
		{Ulimits: []task.Ulimit{{Name: "fsize", Soft: 1 << 20, Hard: 1 << 21}}},
	}
	random := rand.New(rand.NewPCG(1, 1))
	for range 4 {
		specs = append(specs, task.Spec{Resources: task.Resources{Memory: 32<<20 + random.Int64N(1<<32), Shm: random.Int64N(2) * random.Int64N(32<<20),
			Pids: 8 + random.Int64N(1000), MilliCPU: 10 + random.Int64N(490), MilliCPULimit: 500 + random.Int64N(4000)}})
	}
	c := rootEngine(t)
	cluster, busybox := newCluster(t, c), imageOf(t, c, images.Busybox)
	r, viaEngine := directRuntime(t, c, cluster, false), newRuntime(t, c, cluster, "n2", false)
	for _, s := range specs {
		theirs, ours := startWaiting(t, viaEngine, busybox, s, limitsView), startWaiting(t, r, busybox, s, limitsView)
		compareConfigs(t, c, cluster, theirs, ours)
		_, want := theirs.finish(t)
		if _, got := ours.finish(t); got != want {
			t.Errorf("with %+v the program sees (-engine +direct):\n%s", s.Resources, cmp.Diff(want, got))
		}
	}
	if references, err := c.ContainerList(t.Context(), container.ListOptions{All: true, Filters: of(cluster, "n1")}); len(references) != 1 {
		t.Errorf("got %d templates and %v, want 1", len(references), err)
	}
}
