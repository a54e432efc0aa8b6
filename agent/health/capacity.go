package health

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"runtime"
	"strconv"

	"ecs/internal/task"
)

// MeasureCapacity returns the CPUs and memory that the machine has for tasks, without
// what is reserved for everything else. It returns an error if nothing is left of either.
//
// This is the whole machine's capacity and not that of this process's cgroup, because
// containers belong to the engine's cgroup.
func MeasureCapacity(reserve task.Capacity) (task.Capacity, error) {
	memory, _, err := MachineMemory()
	if err != nil {
		return task.Capacity{}, fmt.Errorf("measure the memory: %w", err)
	}
	return less(task.Capacity{MilliCPU: int64(runtime.NumCPU()) * 1000, Memory: memory}, reserve)
}

// MachineMemory returns how many bytes the machine has, and how many of them are free or can be reclaimed.
func MachineMemory() (total, available int64, err error) {
	text, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return 0, 0, err
	}
	total, err = memInfo(bytes.NewReader(text), "MemTotal")
	available, _ = memInfo(bytes.NewReader(text), "MemAvailable") // 0 counts as an error there
	return total, available, err
}

// kernelLimits limit the processes and threads of the whole machine.
var kernelLimits = []string{"/proc/sys/kernel/pid_max", "/proc/sys/kernel/threads-max"}

// The share 1/systemPart of those processes and threads is reserved for everything but tasks.
const systemPart = 10

// MeasurePids returns how many processes and threads all tasks together may have, or 0 if
// that is unknown.
func MeasurePids() int64 {
	all := MachinePids()
	return all - all/systemPart
}

// MachinePids returns how many processes and threads the kernel allows, or 0 if that is unknown.
func MachinePids() (least int64) {
	for _, path := range kernelLimits {
		text, err := os.ReadFile(path)
		if err != nil {
			continue
		}
		if n, err := strconv.ParseInt(string(bytes.TrimSpace(text)), 10, 64); err == nil && n > 0 && (least == 0 || n < least) {
			least = n
		}
	}
	return least
}

func less(has, reserve task.Capacity) (task.Capacity, error) {
	left := task.Capacity{MilliCPU: has.MilliCPU - reserve.MilliCPU, Memory: has.Memory - reserve.Memory, Pids: has.Pids}
	if left.MilliCPU <= 0 {
		return left, fmt.Errorf("reserve %dm CPU: that leaves none for tasks, because the machine has %dm", reserve.MilliCPU, has.MilliCPU)
	}
	if left.Memory < task.MinMemory {
		return left, fmt.Errorf("reserve %d bytes of memory: that leaves too little for tasks, because the machine has %d", reserve.Memory, has.Memory)
	}
	return left, nil
}

// memInfo reads a size in bytes from the text of /proc/meminfo.
func memInfo(r io.Reader, name string) (int64, error) {
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		// MemTotal:       24736140 kB
		fields := bytes.Fields(lines.Bytes())
		if len(fields) != 3 || string(fields[0]) != name+":" || string(fields[2]) != "kB" {
			continue
		}
		kib, err := strconv.ParseInt(string(fields[1]), 10, 64)
		if err != nil || kib <= 0 || kib > 1<<50 {
			return 0, fmt.Errorf("invalid %s %q", name, fields[1])
		}
		return kib << 10, nil
	}
	if err := lines.Err(); err != nil {
		return 0, err
	}
	return 0, fmt.Errorf("no %s in kB", name)
}
