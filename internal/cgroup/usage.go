package cgroup

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Usage is what the processes of a cgroup have used since it was made. A number that the
// kernel does not provide is 0.
type Usage struct {
	CPU          time.Duration
	MemoryPeak   int64 // bytes, with files that were cached; cgroup v2 has it since Linux 5.19
	OOMKills     int64 // processes that the kernel killed because memory ran out
	RefusedForks int64 // processes and threads that were refused at the limit of their number
}

// UsageOf reads the usage of a cgroup.
func UsageOf(dir string) Usage {
	u := Usage{CPU: CPUTime(dir), RefusedForks: named(dir, "pids.events", "max")}
	if unified(dir) {
		u.MemoryPeak, u.OOMKills = number(dir, "memory.peak"), named(dir, "memory.events", "oom_kill")
	} else {
		memory := sibling(dir, "memory")
		u.MemoryPeak, u.OOMKills = number(memory, "memory.max_usage_in_bytes"), named(memory, "memory.oom_control", "oom_kill")
	}
	return u
}

// CPUTime returns the processor time that the cgroup's processes have used.
func CPUTime(dir string) time.Duration {
	if unified(dir) {
		return time.Duration(named(dir, "cpu.stat", "usage_usec")) * time.Microsecond
	}
	return time.Duration(number(sibling(dir, "cpuacct"), "cpuacct.usage"))
}

// Memory returns how many bytes the cgroup's processes use now, or 0 if that is unknown. As in
// `docker stats`, cached files that were not used lately don't count, because the kernel drops
// them before it runs out of memory.
func Memory(dir string) int64 {
	all, inactive := "memory.current", "inactive_file"
	if !unified(dir) {
		dir, all, inactive = sibling(dir, "memory"), "memory.usage_in_bytes", "total_inactive_file"
	}
	used := number(dir, all)
	if cached := named(dir, "memory.stat", inactive); cached < used { // the two are not read at the same moment
		used -= cached
	}
	return used
}

// number returns the number in a file of a cgroup, or 0.
func number(dir, file string) int64 {
	n, _ := strconv.ParseInt(string(bytes.TrimSpace(read(dir, file))), 10, 64)
	return n
}

// named returns the sum of the numbers after the names in a file of names and numbers.
func named(dir, file string, names ...string) (sum int64) {
	for line := range strings.Lines(string(read(dir, file))) {
		if name, rest, _ := strings.Cut(line, " "); slices.Contains(names, name) {
			n, _ := strconv.ParseInt(strings.TrimSpace(rest), 10, 64)
			sum += n
		}
	}
	return sum
}

// read returns nothing if the cgroup is unknown or gone.
func read(dir, file string) []byte {
	if dir == "" {
		return nil
	}
	text, _ := os.ReadFile(filepath.Join(dir, file))
	return text
}
