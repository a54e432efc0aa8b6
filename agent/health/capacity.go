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
	f, err := os.Open("/proc/meminfo")
	if err != nil {
		return task.Capacity{}, fmt.Errorf("measure the memory: %w", err)
	}
	defer f.Close()
	memory, err := memTotal(f)
	if err != nil {
		return task.Capacity{}, fmt.Errorf("measure the memory: %w", err)
	}
	return less(task.Capacity{MilliCPU: int64(runtime.NumCPU()) * 1000, Memory: memory}, reserve)
}

// kernelLimits limit the processes and threads of the whole machine.
var kernelLimits = []string{"/proc/sys/kernel/pid_max", "/proc/sys/kernel/threads-max"}

// The share 1/systemPart of those processes and threads is reserved for everything but tasks.
const systemPart = 10

// MeasurePids returns how many processes and threads all tasks together may have, or 0 if
// that is unknown.
func MeasurePids() int64 {
	least := int64(0)
	for _, path := range kernelLimits {
		text, err := os.ReadFile(path)
		if err != nil {
			continue
		}
		if n, err := strconv.ParseInt(string(bytes.TrimSpace(text)), 10, 64); err == nil && n > 0 && (least == 0 || n < least) {
			least = n
		}
	}
	return least - least/systemPart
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

// memTotal reads the machine's memory in bytes from the text of /proc/meminfo.
func memTotal(r io.Reader) (int64, error) {
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		// MemTotal:       24736140 kB
		fields := bytes.Fields(lines.Bytes())
		if len(fields) != 3 || string(fields[0]) != "MemTotal:" || string(fields[2]) != "kB" {
			continue
		}
		kib, err := strconv.ParseInt(string(fields[1]), 10, 64)
		if err != nil || kib <= 0 || kib > 1<<50 {
			return 0, fmt.Errorf("invalid MemTotal %q", fields[1])
		}
		return kib << 10, nil
	}
	if err := lines.Err(); err != nil {
		return 0, err
	}
	return 0, fmt.Errorf("no MemTotal in kB")
}
