package cgroup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"ecs/internal/wait"

	"golang.org/x/sys/unix"
)

// first returns the top directory of the hierarchy that identifies cgroups.
var first = sync.OnceValue(func() string {
	if unified(Root) {
		return Root
	}
	return Root + "/pids"
})

// hierarchies returns the top directory of each hierarchy. With cgroup v1, more can be mounted at any time.
func hierarchies() []string {
	all := []string{first()}
	if first() == Root {
		return all
	}
	entries, _ := os.ReadDir(Root) // without it there are no cgroups
	for _, e := range entries {
		if top := filepath.Join(Root, e.Name()); e.IsDir() && top != first() {
			all = append(all, top)
		}
	}
	return all
}

// At returns the directory of the cgroup with a path as in /proc/PID/cgroup.
func At(path string) string { return filepath.Join(first(), path) }

// Remove kills the processes of the cgroup with such a path and removes it from every hierarchy. It is
// idempotent.
func Remove(ctx context.Context, path string) error {
	for _, top := range hierarchies() {
		if err := removeDir(ctx, filepath.Join(top, path)); err != nil {
			return fmt.Errorf("remove cgroup %s: %w", filepath.Join(top, path), err)
		}
	}
	return nil
}

func removeDir(ctx context.Context, dir string) error {
	backoff := wait.Backoff{First: time.Millisecond, Longest: longestPause}
	for {
		switch err := unix.Rmdir(dir); {
		case err == nil, isGone(err), err == unix.EROFS && !Exists(dir):
			return nil
		case err == unix.ENOTEMPTY:
			// A real cgroup never gives this error. The directory is an ordinary one, which crun creates when the
			// hierarchy is mounted only in another mount namespace.
			return os.RemoveAll(dir)
		case err != unix.EBUSY:
			return err
		}
		if err := Kill(ctx, dir); err != nil {
			return err
		}
		below, _ := children(dir) // the next turn finds what is left
		for _, child := range below {
			if err := removeDir(ctx, child); err != nil {
				return err
			}
		}
		if backoff.Wait(ctx) != nil { // processes that are ending are no longer listed, but still count
			return ctx.Err()
		}
	}
}
