package dataset

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"ecs/agent/runtime/mountinfo"
)

// maxMounts limits the file systems of one data set, each of which becomes a mount in every container.
const maxMounts = 256

// Bind is one mount of a data set. It must be made read-only, and must not be recursive. A recursive mount would
// leave the mounts below it writable in older engines and in gVisor, so each of them has a Bind of its own instead.
type Bind struct {
	Source string // Source is a path of the machine, without symbolic links.
	Target string // Target is the path in the container.
	// Device and Root are the values that the mount will have in the container's mountinfo. They identify the mount
	// even if a symbolic link of the image has moved it away from Target.
	Device, Root string
}

// layout describes the directory of a data set at one moment.
type layout struct {
	// binds has the directory itself, and then the mounts below it. Their targets are relative to the directory.
	binds   []Bind
	stamp   stamp
	mayList bool // mayList is the result of MayList.
}

// isFresh reports whether the directory has changed so recently that it may be in the middle of a deletion.
func (l layout) isFresh() bool { return l.mayList && isRecent(time.Unix(0, l.stamp.changed)) }

func (l layout) equal(other layout) bool {
	return l.stamp.inode == other.stamp.inode && slices.Equal(l.binds, other.binds)
}

// inspect checks that the directory of a data set responds, and returns its layout. The error is a sentence for
// operators. If a file system hangs, inspect may not return even after ctx has ended.
func inspect(ctx context.Context, path string) (layout, error) {
	if err := ping(ctx, path); err != nil {
		return layout{}, err
	}
	dir, err := filepath.EvalSymlinks(path)
	if err != nil {
		return layout{}, err
	}
	info, err := os.Stat(dir)
	if err != nil {
		return layout{}, err
	}
	if !info.IsDir() {
		return layout{}, fmt.Errorf("%s is not a directory", path)
	}
	table, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return layout{}, err
	}
	holder, below := mountsOf(dir, mountinfo.Parse(string(table)))
	if len(below) >= maxMounts {
		return layout{}, fmt.Errorf("%s has %d mounts below it, want fewer than %d", path, len(below), maxMounts)
	}
	if MayList(holder) && isEmpty(dir) {
		return layout{}, fmt.Errorf("%s is empty, so its disk may not be mounted", path)
	}
	root := filepath.Join(holder.Root, strings.TrimPrefix(dir, holder.Point))
	found := layout{stamp: stampOf(info), mayList: MayList(holder)}
	found.binds = []Bind{{Source: dir, Device: holder.Device, Root: root}}
	var points []string
	for _, m := range below {
		target := strings.TrimPrefix(m.Point, dir)
		found.binds = append(found.binds, Bind{Source: m.Point, Target: target, Device: m.Device, Root: m.Root})
		points = append(points, m.Point)
	}
	return found, ping(ctx, points...)
}

// ping asks the file systems of some paths for their size, which no cache can answer in place of an NFS server or a
// FUSE daemon. A child process does that, because a thread that waits for a FUSE daemon cannot be killed, and would
// keep the agent from exiting and restarting.
func ping(ctx context.Context, paths ...string) error {
	if len(paths) == 0 {
		return nil
	}
	cmd := exec.CommandContext(ctx, "stat", append([]string{"--file-system", "--printf=", "--"}, paths...)...)
	cmd.Env = []string{"LC_ALL=C"}
	said, err := cmd.CombinedOutput()
	if err == nil || len(said) == 0 {
		return err
	}
	first, _, _ := strings.Cut(string(said), "\n")
	return errors.New(strings.TrimPrefix(first, "stat: cannot read file system information for "))
}

// MayList reports whether a check may list a directory of a mount. It does not list a mounted bucket, because that can
// take minutes and costs money.
func MayList(m mountinfo.Mount) bool { return !strings.HasPrefix(m.Kind, "fuse") }

func isEmpty(dir string) bool {
	f, err := os.Open(dir)
	if err != nil {
		return false // Root may be the only user whom an NFS server refuses.
	}
	defer f.Close()
	_, err = f.Readdirnames(1)
	return err == io.EOF
}

// mountsOf returns the mount that holds a directory, and the visible mounts below the directory, sorted by path.
func mountsOf(dir string, table []mountinfo.Mount) (holder mountinfo.Mount, below []mountinfo.Mount) {
	// The order of the table does not say which mount hides which, so the mounts are followed down from the root.
	children := map[int][]mountinfo.Mount{}
	ids := map[int]bool{}
	for _, m := range table {
		ids[m.ID] = true
	}
	for _, m := range table {
		switch {
		case m.Point == "/" && (!ids[m.Parent] || m.Parent == m.ID):
			holder = m
		case contains(m.Point, dir) || contains(dir, m.Point):
			children[m.Parent] = append(children[m.Parent], m)
		}
	}
	for queue := []mountinfo.Mount{holder}; len(queue) > 0; queue = queue[1:] {
		m := queue[0]
		visible := outermost(children[m.ID])
		queue = append(queue, visible...)
		switch {
		case contains(m.Point, dir):
			holder = m
		case len(visible) == 0 || visible[0].Point != m.Point:
			below = append(below, m)
		}
	}
	slices.SortFunc(below, byPoint)
	return holder, below
}

// outermost takes the mounts that have one parent, and returns those that no other of them hides.
func outermost(siblings []mountinfo.Mount) (visible []mountinfo.Mount) {
	points := map[string]bool{}
	slices.SortFunc(siblings, byPoint)
	for _, m := range siblings {
		isHidden := points["/"]
		for p := m.Point; p != "/" && !isHidden; p = filepath.Dir(p) {
			isHidden = points[p]
		}
		if !isHidden {
			points[m.Point] = true
			visible = append(visible, m)
		}
	}
	return visible
}

func byPoint(a, b mountinfo.Mount) int { return strings.Compare(a.Point, b.Point) }

// contains reports whether path is dir or lies below it.
func contains(dir, path string) bool {
	return dir == "/" || path == dir || strings.HasPrefix(path, dir+"/")
}
