package container

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	securejoin "github.com/cyphar/filepath-securejoin"

	"ecs/agent/runtime"
	"ecs/agent/runtime/dataset"
	"ecs/agent/runtime/mountinfo"
	"ecs/internal/cgroup"
	"ecs/internal/task"
)

// launch starts the container's ecs-init in its turn. It gives up when one of the container's data sets is withdrawn,
// because the engine or the OCI runtime may then be waiting for a file system that hangs.
func (c *container) launch(ctx context.Context) (mayRun bool, err error) {
	if len(c.data.Binds) == 0 {
		return c.starts.Launch(ctx, c.backend)
	}
	limited, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer c.data.AfterChange(func(withdrawn error) {
		if withdrawn != nil {
			cancel(withdrawn)
		}
	})()
	mayRun, err = c.starts.Launch(limited, c.backend)
	switch {
	case err == nil || ctx.Err() != nil:
		return mayRun, err
	case limited.Err() != nil:
		return mayRun, context.Cause(limited)
	}
	return mayRun, blameDatasets(ctx, err, c.data)
}

// blameDatasets explains a failed start, if the data sets are its cause. One that is being replaced can be missing
// just when it is mounted, which is neither the task's fault nor the node's.
func blameDatasets(ctx context.Context, err error, data dataset.Mounts) error {
	if changed := data.Check(ctx); changed != nil && ctx.Err() == nil {
		return changed
	}
	return blameMountPoint(err, data.Binds)
}

// blameMountPoint turns the error of a start into the task's mistake if the image has a file where a data set needs a
// directory. The engine and the OCI runtimes tell that only in their texts.
func blameMountPoint(err error, binds []dataset.Bind) error {
	text := err.Error()
	if !strings.Contains(strings.ToLower(text), "not a directory") {
		return err
	}
	for _, b := range binds {
		if strings.Contains(text, b.Source) || strings.Contains(text, b.Target) {
			return causedBy(runtime.InTask, "a data set cannot be mounted at "+b.Target+", because a file is in the way")
		}
	}
	return err
}

// findDataMounts notes which mounts of a container in gVisor are data sets, so that saves and disk limits leave them
// out. gVisor refuses writes itself, so these mounts look like writable volumes from outside. The method must be called
// before the program starts, which can rename the directories above them.
func (p *processes) findDataMounts(binds []dataset.Bind) error {
	if len(binds) == 0 || !p.inGVisor() {
		return nil
	}
	files, err := p.fileSystem()
	if err != nil {
		return fmt.Errorf("find the mounts of the data sets: %w", err)
	}
	for _, b := range binds {
		before := len(p.dataMounts)
		for _, m := range files.mounts {
			if m.Device == b.Device && m.Root == b.Root {
				p.dataMounts = append(p.dataMounts, m.ID)
			}
		}
		if len(p.dataMounts) == before {
			return fmt.Errorf("the data set at %s has changed while it was mounted", b.Target)
		}
	}
	return nil
}

// markDataMounts corrects the mounts that findDataMounts has noted, so that they count as read-only.
func (p *processes) markDataMounts(mounts []mountinfo.Mount) {
	for i, m := range mounts {
		if slices.Contains(p.dataMounts, m.ID) {
			mounts[i].Writable = false
		}
	}
}

// stuckAfter is how long a container with data sets may take to end after SIGKILL before Reap leaves it for later.
const stuckAfter = 2 * time.Second

// withoutStuck kills those of the given containers that have data sets. It returns the containers that can be removed,
// and the others. A restarted agent could otherwise take no task for as long as a data set hangs.
func (m *Manager) withoutStuck(ctx context.Context, ids []string) (removable []string, stuck runtime.Stuck) {
	if len(ids) == 0 {
		return nil, nil
	}
	limited, cancel := context.WithTimeout(ctx, stuckAfter)
	defer cancel()
	removable, stuck = slices.Clone(ids), runtime.Stuck{}
	var mu sync.Mutex
	var kills sync.WaitGroup
	// A container whose record cannot be read is removed in the usual way.
	_, _ = m.cfg.Dirs.eachRecord(func(task.AttemptID) bool { return true }, func(t task.AttemptID, r Record) {
		if !r.HasDatasets || !slices.Contains(ids, r.Container) {
			return
		}
		kills.Go(func() {
			if errors.Is(cgroup.Kill(limited, r.Cgroup), context.DeadlineExceeded) {
				mu.Lock()
				defer mu.Unlock()
				stuck[t] = r.GPUs
				removable = slices.DeleteFunc(removable, func(id string) bool { return id == r.Container })
			}
		})
	})
	kills.Wait()
	return removable, stuck
}

// checkMountPoints returns an error if a container with the present files could not mount the data sets. A program can
// rename the directory above a data set, and put a file or a link in its place.
func (f fileSystem) checkMountPoints(datasets []task.DatasetMount) error {
	root := f.path("root")
	for _, d := range datasets {
		if _, isMounted := f.mountOf(d); !isMounted && !canMakeDirectory(root, d.Path) {
			return fmt.Errorf("%w: a file or link is in the way of %s, where a resume must mount the data set %s: "+
				"move it away", runtime.ErrCannotSave, d.Path, d.Name)
		}
	}
	return nil
}

// mountOf returns the mount of a data set, unless the program has moved it away. The mount point itself is not looked
// at, because that may hang.
func (f fileSystem) mountOf(d task.DatasetMount) (mountinfo.Mount, bool) {
	root := f.path("root")
	parent, err := securejoin.SecureJoin(root, path.Dir(d.Path))
	point := path.Join("/", strings.TrimPrefix(parent, root), path.Base(d.Path))
	i := slices.IndexFunc(f.mounts, func(m mountinfo.Mount) bool { return m.Point == point && !m.Writable })
	if err != nil || i < 0 {
		return mountinfo.Mount{}, false
	}
	return f.mounts[i], true
}

// canMakeDirectory reports whether a path in a container is an ordinary directory, or can be created as one.
func canMakeDirectory(root, name string) bool {
	resolved, err := securejoin.SecureJoin(root, name)
	if err != nil || resolved == root || isGenerated(strings.TrimPrefix(resolved, root)) {
		return false
	}
	for ; resolved != root; resolved = path.Dir(resolved) {
		if info, err := os.Lstat(resolved); err == nil {
			return info.IsDir()
		}
	}
	return true
}
