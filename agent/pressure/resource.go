package pressure

import (
	"cmp"
	"fmt"
	"os"
	"runtime"
	"slices"
	"time"

	"ecs/agent/health"
	"ecs/internal/cgroup"
	"ecs/internal/task"
	"ecs/proto/api"
)

// resource describes something that can be overbooked.
type resource struct {
	name string
	// Of each bound, the share 1/marginPart is kept free, but at most marginPerCPU for each processor. It has
	// to last from one reading of the totals until processes are dead.
	marginPart, marginPerCPU int64
	speedPerCPU              int64 // how much a fast program takes in a second
	step                     int64 // the smallest amount that is worth an effort
	// refills means that programs take back at once what is freed, unless their limit is lowered.
	refills bool
	inFiles bool // /dev/shm consists of it

	reservation  func(task.Resources) int64 // 0: the task is not overbooked
	used, limit  func(cgroup string) int64
	machine      func() (used, limit int64)
	weight       func(process) int64
	sortForKills func([]process)
	explain      func(used, reserved int64, consequence string) string
}

var memory = &resource{
	name: "memory", marginPart: 8, marginPerCPU: 256 << 20, speedPerCPU: 4 << 30, step: 8 << 20, inFiles: true,
	reservation: func(r task.Resources) int64 { return r.MemoryReservation },
	used:        cgroup.HeldMemory,
	limit:       cgroup.OwnMemoryLimit,
	machine: func() (used, limit int64) {
		total, available, _ := health.MachineMemory() // after an error there is no limit
		return total - available, total
	},
	weight: func(p process) int64 { return p.memory },
	sortForKills: func(all []process) {
		slices.SortFunc(all, func(a, b process) int { return cmp.Compare(b.memory, a.memory) })
	},
	explain: func(used, reserved int64, consequence string) string {
		return fmt.Sprintf("%s, and this task used %s with a reservation of %s, so %s: use less, or raise resources.memory_reservation",
			task.ShortOfMemory, api.Size((used>>20+1)<<20), api.Size(reserved), consequence)
	},
}

var pids = &resource{
	name: "pids", marginPart: 4, marginPerCPU: 1024, speedPerCPU: 30_000, step: 16, refills: true,
	reservation: func(r task.Resources) int64 { return r.PidsReservation },
	used:        cgroup.Threads,
	limit:       cgroup.PidsLimit,
	machine: func() (used, limit int64) {
		text, _ := os.ReadFile("/proc/loadavg") // after an error nothing counts as used
		var load string
		_, _ = fmt.Sscanf(string(text), "%s %s %s %d/%d", &load, &load, &load, new(int), &used)
		return used, health.MachinePids()
	},
	weight: func(p process) int64 { return p.threads },
	// The command with the most threads goes first, so that a server survives the fork loop beside it.
	sortForKills: func(all []process) {
		groups := map[int64]int64{}
		for _, p := range all {
			groups[p.group] += p.threads
		}
		slices.SortFunc(all, func(a, b process) int {
			return cmp.Or(cmp.Compare(groups[b.group], groups[a.group]), cmp.Compare(b.threads, a.threads), cmp.Compare(b.inside, a.inside))
		})
	},
	explain: func(used, reserved int64, consequence string) string {
		return fmt.Sprintf("%s, and this task had %d processes and threads with a reservation of %d, so %s: run fewer at a time",
			task.ShortOfPids, used, reserved, consequence)
	},
}

// bound is a limit that several tasks share.
type bound struct {
	cgroup string // the tasks below it share it; empty: all do
	room   int64  // what is left before the margin; negative: the node is short
	margin int64
}

func (r *resource) boundOf(cgroup string, used, limit int64) bound {
	margin := min(limit/r.marginPart, r.marginPerCPU*int64(runtime.NumCPU()))
	return bound{cgroup: cgroup, room: limit - margin - used, margin: margin}
}

// bounds measures the limits that the kernel enforces: the machine's, and those of the cgroups and their ancestors.
func (r *resource) bounds(cgroups []string) (all []bound) {
	if used, limit := r.machine(); limit > 0 {
		all = append(all, r.boundOf("", used, limit))
	}
	for _, parent := range cgroups {
		for _, dir := range cgroup.Upwards(parent) {
			if limit := r.limit(dir); limit > 0 {
				all = append(all, r.boundOf(dir, r.used(dir), limit))
			}
		}
	}
	return all
}

// timeToTake returns how long fast programs on all processors need to take that much.
func (r *resource) timeToTake(amount int64) time.Duration {
	return time.Duration(float64(amount) / float64(r.speedPerCPU*int64(runtime.NumCPU())) * float64(time.Second))
}
