//go:build full

package direct_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"ecs/internal/cgroup"
	"ecs/internal/task"
	"ecs/test/images"
)

// With cgroup v1, the hierarchies are mounted on a small tmpfs. Files that crun left there, hidden by one of the
// mounts, filled it after some hundred tasks.
func TestDirectLeavesNothingUnderTheMountsOfCgroups(t *testing.T) {
	c := rootEngine(t)
	w := startWaiting(t, directRuntime(t, c, newCluster(t, c), false), imageOf(t, c, images.Busybox), task.Spec{}, "true")
	w.finish(t)
	if err := w.Remove(t.Context()); err != nil {
		t.Fatal(err)
	}
	fd, err := unix.OpenTree(unix.AT_FDCWD, cgroup.Root, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC) // without the mounts on it
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	if left, err := filepath.Glob(fmt.Sprintf("/proc/self/fd/%d/*/ecs/%s.*", fd, w.request.AttemptID.Task)); err != nil || len(left) > 0 {
		t.Errorf("got %v and %v, want nothing", left, err)
	}
}
