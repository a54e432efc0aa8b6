package cgroup

import "path/filepath"

// kernelPerThread is about how much memory the kernel needs for a process, mostly for its stack and page tables.
const kernelPerThread = 128 << 10

// HeldMemory returns how many bytes of a cgroup the kernel cannot reclaim. Files in a tmpfs count, and cached
// files of a disk do not. It is 0 if the cgroup is gone.
func HeldMemory(dir string) int64 {
	if unified(dir) {
		return max(0, number(dir, "memory.current")-named(dir, "memory.stat", "active_file", "inactive_file", "slab_reclaimable"))
	}
	// Cgroup v1 does not say how much of the kernel's own memory is a cache of file names, which can be most of it.
	memory := sibling(dir, "memory")
	kernel := min(number(memory, "memory.kmem.usage_in_bytes"), Threads(dir)*kernelPerThread)
	return kernel + named(memory, "memory.stat", "total_active_anon", "total_inactive_anon", "total_unevictable")
}

// UncachedMemory is like HeldMemory, but with cgroup v1 it rather counts too much of the kernel's memory than too little.
func UncachedMemory(dir string) int64 {
	if unified(dir) {
		return HeldMemory(dir)
	}
	memory := sibling(dir, "memory")
	return max(0, number(memory, "memory.usage_in_bytes")-named(memory, "memory.stat", "total_active_file", "total_inactive_file"))
}

// OwnMemoryLimit is like MemoryLimit, but ignores the cgroups above dir.
func OwnMemoryLimit(dir string) int64 {
	if unified(dir) {
		return number(dir, "memory.max")
	}
	if limit := number(sibling(dir, "memory"), "memory.limit_in_bytes"); limit < 1<<62 {
		return limit
	}
	return 0
}

// StayedBelowMemoryLimit reports whether it is certain that a cgroup's own limit has caused none of its OOMKills.
func StayedBelowMemoryLimit(dir string) bool {
	if unified(dir) {
		return named(dir, "memory.events", "oom") == 0
	}
	const inexact = 24 << 20 // the limit may have been raised a little since
	return number(sibling(dir, "memory"), "memory.max_usage_in_bytes") < OwnMemoryLimit(dir)-inexact
}

// Threads returns how many process ids a cgroup uses. Each thread has one, and so has each zombie.
func Threads(dir string) int64 { return number(dir, "pids.current") }

// PidsLimit returns a cgroup's own limit for Threads, or 0 if it has none.
func PidsLimit(dir string) int64 { return number(dir, "pids.max") }

// Upwards returns a cgroup and those above it, up to the top of its hierarchy.
func Upwards(dir string) (all []string) {
	for ; Exists(dir) && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		all = append(all, dir)
	}
	return all
}
