package daemon

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"ecs/internal/cgroup"
	"ecs/internal/wait"
)

const (
	// busyAllocation, in bytes per second, is more than a daemon allocates that is idle or only forwards files.
	busyAllocation = 32 << 20
	// maxPercent limits GOGC. The value changes in steps, so that it is not set again for
	// every small change of the heap.
	maxPercent  = 800
	percentStep = 50
)

// heapPercent is the part of a memory limit that Go may fill before it collects garbage more
// often. The rest is for the kernel's cache of this process's files, and for the buffers of uploads
// to an object store, which Go does not count. Those take up to 64 MiB, so they fit only if the
// limit is at least 640 MiB.
const heapPercent = 90

// respectMemoryLimit tells Go's collector the memory limit of this process's cgroup, such as the
// unit's MemoryMax, so that garbage alone never reaches it. GOMEMLIMIT has precedence.
func respectMemoryLimit() {
	if os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	dir, err := cgroup.Of(os.Getpid())
	if err != nil {
		return // it is not visible, so there is nothing to respect
	}
	if limit := cgroup.MemoryLimit(dir); limit > 0 {
		debug.SetMemoryLimit(limit / 100 * heapPercent)
	}
}

// RelaxCollector lets the heap of a busy process grow to floor bytes before garbage is collected, until
// ctx ends. With Go's default, a small heap would be collected many times per second. The default still
// applies while the process is idle, or while its live data exceeds half of floor.
func RelaxCollector(ctx context.Context, floor uint64) {
	usual := debug.SetGCPercent(100)
	debug.SetGCPercent(usual)
	defer debug.SetGCPercent(usual)
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	metrics.Read(samples)
	last, now := samples[0].Value.Uint64(), usual
	for {
		if wait.Signal(ctx, tick.C) != nil {
			return
		}
		metrics.Read(samples)
		allocated, live := samples[0].Value.Uint64(), samples[1].Value.Uint64()
		want := percent(usual, allocated-last, live, floor)
		if want != now {
			debug.SetGCPercent(want)
			now = want
		}
		last = allocated
	}
}

// percent returns GOGC for a process that allocated this much in a second.
func percent(usual int, allocated, live, floor uint64) int {
	if usual < 0 || allocated < busyAllocation {
		return usual
	}
	p := int(100*floor/max(live, 1)) - 100
	p -= p % percentStep
	return max(usual, min(p, maxPercent))
}
