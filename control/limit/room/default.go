package room

import (
	"fmt"
	"os"
	"path"
	"strconv"
	"strings"
	"sync"

	"ecs/control/state"
)

const (
	// memoryPerRecord is nearly three times what a small record needs, because there are several pools.
	memoryPerRecord = 6 << 10
	// mostByDefault bounds the time for a snapshot.
	mostByDefault = 1_000_000
)

// DefaultMaxFinished returns the default of the setting max_finished on this machine.
var DefaultMaxFinished = sync.OnceValue(func() int { return maxFinishedFor(usableMemory(os.ReadFile)) })

// maxFinishedFor returns a round number of records for a process that may use so many bytes.
func maxFinishedFor(memory int64) int {
	records := memory / memoryPerRecord
	return int(min(max(records-records%10_000, state.UsualRecords), mostByDefault))
}

// usableMemory returns half of the machine's memory, or the limit of this process's cgroup if that is lower. It returns 0
// if the machine's memory is unknown.
func usableMemory(read func(file string) ([]byte, error)) int64 {
	text := func(file string) string {
		content, _ := read(file) // a missing file parses as no number
		return strings.TrimSpace(string(content))
	}
	var kibibytes int64
	if _, err := fmt.Sscanf(text("/proc/meminfo"), "MemTotal: %d kB", &kibibytes); err != nil {
		return 0
	}
	usable := kibibytes << 10 / 2
	_, group, _ := strings.Cut(text("/proc/self/cgroup"), "0::")
	if limit, err := strconv.ParseInt(text(path.Join("/sys/fs/cgroup", group, "memory.max")), 10, 64); err == nil {
		return min(usable, limit)
	}
	return usable
}
