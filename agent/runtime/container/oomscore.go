package container

import (
	"path/filepath"

	"golang.org/x/sys/unix"

	"ecs/internal/cgroup"
	"ecs/internal/task"
)

// Values of oom_score_adj for the processes of tasks. All are above those of PID 1 and the daemons.
const (
	lowestScore   = 50
	reservedScore = 500 // at most, for a task that has reserved all its memory
	reservedLead  = 250 // keeps such a task behind overbooked ones whose memory is spread over small processes
	fullScore     = 1000
)

// oomScore makes the kernel choose as package pressure does, in case memory runs out before the agent has acted.
//
// The kernel kills the process for which the sum of this score and its share of the total memory, in thousandths,
// is highest. Taking off the share that a task has reserved ranks processes by how far they exceed that.
func oomScore(r task.Resources, total int64) int {
	score := fullScore - int(r.Reserved().Memory/max(1, total/fullScore))
	if r.MemoryReservation == 0 {
		score = min(reservedScore, score-reservedLead)
	}
	return max(lowestScore, score)
}

// sharedMemory returns the size of the memory for which the container competes with others.
func (p *processes) sharedMemory() int64 {
	var machine unix.Sysinfo_t
	_ = unix.Sysinfo(&machine) // fails only for a bad address
	total := int64(machine.Totalram) * int64(machine.Unit)
	if limit := cgroup.MemoryLimit(filepath.Dir(p.cgroup)); limit > 0 {
		return min(total, limit)
	}
	return total
}
