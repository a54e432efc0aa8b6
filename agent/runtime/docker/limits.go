package docker

import (
	"cmp"
	"strconv"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/system"
	"github.com/docker/go-units"

	"ecs/agent/runtime/container/initwire"
	"ecs/internal/task"
)

const (
	// initPids is how many of the allowed processes PID 1 itself needs.
	initPids = 16
	// initFiles is how many open files PID 1 must be allowed.
	initFiles = 1024
	// minShares is the smallest CPU weight that the kernel accepts.
	minShares = 2
)

// limits converts a shape's resources for the engine. All are set, because zero means "no
// limit" to the engine.
func limits(s task.Shape, engine system.Info) container.Resources {
	want := s.Resources
	milliCPU := cmp.Or(want.MilliCPU, task.DefaultMilliCPU)
	ceiling := cmp.Or(want.MilliCPULimit, max(task.DefaultMilliCPULimit, milliCPU))
	if machine := int64(engine.NCPU) * 1000; machine > 0 {
		ceiling = min(ceiling, machine) // the engine refuses more CPUs than the machine has
	}
	memory := memoryLimit(want)
	pids := cmp.Or(want.Pids, task.DefaultPids) + initPids
	return container.Resources{
		CPUShares:  max(milliCPU*1024/1000, minShares),
		NanoCPUs:   ceiling * 1_000_000,
		Memory:     memory,
		MemorySwap: memory, // memory and swap together: no swap
		PidsLimit:  &pids,
		Ulimits:    ulimits(s.Limits()),
	}
}

func memoryLimit(want task.Resources) int64 { return cmp.Or(want.Memory, task.DefaultMemory) }

// shmSize returns the size of /dev/shm. The kernel counts what is stored there as the
// container's memory, so a smaller size would only add a second limit, and a program that
// maps a file beyond it ends with SIGBUS instead of a message.
func shmSize(want task.Resources) int64 { return cmp.Or(want.Shm, memoryLimit(want)) }

// storageOptions has the engine limit what the program writes, if it can. The agent watches
// every program that has a limit, because volumes don't count for the engine.
func storageOptions(want task.Resources, can bool) map[string]string {
	if want.Disk == 0 || !can {
		return nil
	}
	return map[string]string{"size": strconv.FormatInt(want.Disk, 10)}
}

// ulimits returns the limits that the engine sets for the whole container. Init sets those
// of the program (rlimits), but it can't raise a hard limit above its own. So the engine
// gets the ones that Linux and engines limit by default. There are no core dumps unless
// the task asks for them.
func ulimits(asked []task.Ulimit) []*units.Ulimit {
	core := &units.Ulimit{Name: "core"}
	set := []*units.Ulimit{core}
	for _, u := range asked {
		switch u.Name {
		case "core":
			core.Hard = u.Hard
		case "memlock":
			set = append(set, &units.Ulimit{Name: u.Name, Soft: u.Soft, Hard: u.Hard})
		case "nofile":
			set = append(set, &units.Ulimit{Name: u.Name, Soft: max(u.Soft, initFiles), Hard: max(u.Hard, initFiles)})
		}
	}
	return set
}

// rlimits returns the limits that init sets for the program.
func rlimits(asked []task.Ulimit) []initwire.Rlimit {
	var set []initwire.Rlimit
	for _, u := range asked {
		// Unlimited is RLIM_INFINITY, with all bits set.
		set = append(set, initwire.Rlimit{Resource: initwire.RlimitNumber(u.Name), Soft: uint64(u.Soft), Hard: uint64(u.Hard)})
	}
	return set
}
