package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// cgroups are the mount points of the kernel's control groups: version 2, and each
// controller of version 1.
var cgroups = []string{"/sys/fs/cgroup", "/sys/fs/cgroup/*"}

// contained ends the processes in the containers of a run's own engines, which may have
// ended already, and removes their cgroups.
func (r remains) contained(ctx context.Context) error {
	var groups []string
	for _, root := range cgroups {
		found, err := filepath.Glob(filepath.Join(root, r.prefix+"*"))
		if err != nil {
			return err
		}
		for _, top := range found {
			err := filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
				if err == nil && d.IsDir() {
					groups = append(groups, path)
				}
				return nil // it may disappear by itself
			})
			if err != nil {
				return err
			}
		}
	}
	slices.Reverse(groups) // the innermost first
	return until(ctx, "no cgroup of "+r.prefix, func() bool {
		for _, group := range groups {
			text, _ := os.ReadFile(filepath.Join(group, "cgroup.procs"))
			for _, word := range strings.Fields(string(text)) {
				if pid, err := strconv.Atoi(word); err == nil {
					_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
				}
			}
			_ = os.Remove(group)
		}
		return !slices.ContainsFunc(groups, func(group string) bool { _, err := os.Stat(group); return err == nil })
	})
}

// mountPoints lists the mounts in the directories of runs, the innermost first.
func (r remains) mountPoints() ([]string, error) {
	text, err := os.ReadFile("/proc/self/mountinfo")
	return mountsUnder(string(text), filepath.Join(runsDir, r.prefix)), err
}

// mounts removes the mounts of such engines, and the disks of the nodes. Otherwise the
// directories of their runs can't be removed.
func (r remains) mounts() error {
	points, err := r.mountPoints()
	errs := []error{err}
	for _, at := range points {
		if err := syscall.Unmount(at, syscall.MNT_DETACH); err != nil && !errors.Is(err, syscall.EINVAL) { // EINVAL: it is no longer mounted
			errs = append(errs, fmt.Errorf("unmount %s: %w", at, err))
		}
	}
	return errors.Join(errs...)
}

// mountsUnder returns the mount points whose path starts with prefix, the innermost
// first.
func mountsUnder(mountinfo, prefix string) (points []string) {
	for line := range strings.Lines(mountinfo) {
		if fields := strings.Fields(line); len(fields) > 4 && strings.HasPrefix(fields[4], prefix) {
			points = append(points, fields[4])
		}
	}
	slices.Sort(points)
	slices.Reverse(points)
	return points
}
