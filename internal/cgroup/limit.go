package cgroup

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// MemoryLimit returns how many bytes the processes of a cgroup may use, by its own limit or by
// one above it. 0 means that there is no limit, or that it can't be read.
func MemoryLimit(dir string) (limit int64) {
	lower := func(text string) {
		// Without a limit v2 says "max", and v1 a number close to the largest one.
		if n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64); err == nil && n < 1<<62 && (limit == 0 || n < limit) {
			limit = n
		}
	}
	if !unified(dir) {
		text, _ := os.ReadFile(filepath.Join(sibling(dir, "memory"), "memory.stat")) // unreadable: empty
		for line := range strings.Lines(string(text)) {
			if n, ok := strings.CutPrefix(line, "hierarchical_memory_limit "); ok {
				lower(n)
			}
		}
		return limit
	}
	for ; dir != Root && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		text, _ := os.ReadFile(filepath.Join(dir, "memory.max")) // missing where the controller is off
		lower(string(text))
	}
	text, _ := os.ReadFile(filepath.Join(dir, "memory.max")) // in a container the root has its limit
	lower(string(text))
	return limit
}

// SetPidsLimit sets how many processes and threads a cgroup may have. Those that exist beyond it stay.
func SetPidsLimit(dir string, pids int64) error {
	if dir == "" {
		return ErrUnknown
	}
	return write(dir, "pids.max", strconv.FormatInt(pids, 10))
}

// SetMemoryLimit sets how many bytes a cgroup without swap may use. If it uses more and the kernel cannot
// reclaim that, cgroup v1 returns an error, and cgroup v2 kills processes.
func SetMemoryLimit(dir string, bytes int64) error {
	limit := strconv.FormatInt(bytes, 10)
	if unified(dir) {
		return write(dir, "memory.max", limit)
	}
	if dir = sibling(dir, "memory"); dir == "" {
		return ErrUnknown
	}
	// The limit that includes swap must never be the lower one, so it rises first and falls last. The kernel
	// refuses the write that comes out of turn, and has no such file if it does not count swap.
	const withSwap = "memory.memsw.limit_in_bytes"
	_ = write(dir, withSwap, limit)
	err := write(dir, "memory.limit_in_bytes", limit)
	_ = write(dir, withSwap, limit)
	return err
}

// RenewCPUQuota gives a cgroup the CPU time of a whole period now, which the kernel does whenever the limit is
// written. The limit itself stays.
func RenewCPUQuota(dir string) {
	file := "cpu.max"
	if !unified(dir) {
		dir, file = sibling(dir, "cpu"), "cpu.cfs_quota_us"
	}
	if limit := read(dir, file); len(limit) > 0 {
		_ = write(dir, file, string(limit)) // a failure costs only time
	}
}
