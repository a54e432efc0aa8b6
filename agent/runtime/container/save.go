package container

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"ecs/agent/runtime"
	"ecs/agent/runtime/fence"
	"ecs/agent/runtime/overlaymount"
	"ecs/agent/runtime/savewriter"
	"ecs/internal/cgroup"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// saver implements runtime.Saver. It reads the container's files itself instead of using `docker commit`. That command
// leaves out volumes, and does not work for containers that were started without Docker.
type saver struct {
	backend  Backend
	procs    *processes
	freezer  freezer
	rest     *rest
	dir      Dir
	datasets []task.DatasetMount
	life     *Lifetime
	stopped  <-chan struct{} // stopped is closed by the container's first Kill or Remove.
	// ended is closed when ecs-init has reported the program's end, or can no longer be reached.
	ended <-chan struct{}
}

// Saver implements runtime.Saveable.
func (c *container) Saver() runtime.Saver {
	return saver{backend: c.backend, procs: c.procs, freezer: newFreezer(c), rest: &c.rest, dir: c.dir,
		datasets: c.datasets, life: c.life, stopped: c.stopped, ended: c.link.done}
}

// Origin implements runtime.Saver.
func (s saver) Origin(ctx context.Context) (origin runtime.Origin, err error) {
	err = s.whileRunning(ctx, func(ctx context.Context) error {
		files, err := s.procs.fileSystem()
		if err != nil {
			return err
		}
		origin, err = s.backend.Origin(ctx)
		if err != nil {
			return err
		}
		origin.Included = files.upperDir() == ""
		origin.Config, err = files.withoutBrokenVolumes(origin.Config)
		if err != nil || origin.Included || origin.Layers != nil {
			return err
		}
		layers, err := s.backend.Layers(ctx, files.rootMount())
		origin.Layers = engineLayers(origin.DiffIDs, layers.ImageDirs())
		return err
	})
	return origin, err
}

// engineLayers pairs the layers of an image with the directories in which the engine has unpacked them. diffIDs holds
// the layers' digests and begins with the lowest layer. dirs begins with the top layer.
//
// Layer.Content is set to the layer's chain ID, a hash of the layer and all layers below it (see the OCI image
// specification). The layer's own digest would not identify what is in the directory, because that can depend on the
// lower layers in two ways:
//
//   - BuildKit marks a directory as opaque if the lower layers don't have it. An opaque directory hides all
//     lower files at its path. On top of other layers, it could therefore hide files that should be visible.
//   - If a layer's tar omits a parent directory, containerd copies that directory's permissions from the lower
//     layers.
func engineLayers(diffIDs, dirs []string) (layers []runtime.Layer) {
	if len(diffIDs) != len(dirs) {
		return nil
	}
	for i, content := range diffIDs {
		if i > 0 {
			content = fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(layers[i-1].Content+" "+content)))
		}
		layers = append(layers, runtime.Layer{Content: content, Dir: dirs[len(dirs)-1-i]})
	}
	return layers
}

// WriteBase implements runtime.Saver.
func (s saver) WriteBase(ctx context.Context, to io.Writer) error {
	return s.writeImage(ctx, to, savewriter.Source{Omit: generatedPaths})
}

// WriteLayer implements runtime.Saver.
func (s saver) WriteLayer(ctx context.Context, layers []runtime.Layer, count int, to io.Writer) (
	onDisk runtime.LayerSize, err error) {
	var dirs []string
	for _, l := range slices.Backward(layers) {
		dirs = append(dirs, l.Dir)
	}
	from := savewriter.Source{Unpacked: dirs[:count], OnDisk: &onDisk}
	if count > 1 {
		from.Below = dirs[count:]
	}
	err = s.writeImage(ctx, to, from)
	return onDisk, err
}

// writeImage writes files of the container's image as a tar stream. If from.Unpacked is set, it writes only the layers
// whose directories that field lists. Otherwise it writes the whole image.
func (s saver) writeImage(ctx context.Context, to io.Writer, from savewriter.Source) error {
	return s.whileRunning(ctx, func(ctx context.Context) error {
		files, err := s.procs.fileSystem()
		if err != nil {
			return err
		}
		if files.upperDir() == "" {
			return fmt.Errorf("%w: its node's engine does not keep them apart from those of its image", runtime.ErrCannotSave)
		}
		layers, err := s.backend.Layers(ctx, files.rootMount())
		if err != nil {
			return err
		}
		from.UserXattr = layers.UserXattr()
		if from.UIDs, from.GIDs, err = files.idMaps(); err != nil {
			return err
		}
		if from.Unpacked != nil {
			return savewriter.Write(ctx, to, from)
		}
		if from.Root, err = layers.Open(); err != nil {
			return fmt.Errorf("%w: its node cannot read its image: %w", runtime.ErrCannotSave, err)
		}
		defer from.Root.Close()
		return savewriter.Write(ctx, to, from)
	})
}

// Unchanged implements runtime.Saver.
func (s saver) Unchanged(ctx context.Context, q runtime.SaveRequest) bool {
	return s.rest.unchanged(activityOf(s.procs, s.freezer.helper, q.Saved), func() (same bool) {
		err := s.whileRunning(ctx, func(ctx context.Context) error {
			same = savewriter.Container{History: s.dir.history(), ChangedByStart: dirsChangedByStart,
				Open: s.open}.Unchanged(ctx, q)
			return nil
		})
		return same && err == nil
	})
}

// WriteChanges implements runtime.Saver.
func (s saver) WriteChanges(ctx context.Context, to io.Writer, q runtime.SaveRequest) (runtime.Changes, error) {
	return s.save(ctx, to, q, s.freezer.whileFrozen)
}

// save writes the files that the container has changed. For some of its steps, the container's processes must be
// frozen. save passes each such step to whileFrozen, which must keep the processes frozen while it runs the step. After
// the last such step, save can finish even if the container ends.
func (s saver) save(ctx context.Context, to io.Writer, q runtime.SaveRequest,
	whileFrozen func(context.Context, func(context.Context) error) error) (c runtime.Changes, err error) {
	files := savewriter.Container{History: s.dir.history(), Open: s.open, Running: s.whileRunning}
	files.Frozen = func(ctx context.Context, do func(context.Context) error) error {
		return s.whileRunning(ctx, func(ctx context.Context) error {
			return whileFrozen(ctx, func(ctx context.Context) error {
				c.Freeze = int64(fence.Boottime())
				return do(ctx)
			})
		})
	}
	c.Layers, err = files.Save(ctx, to, q)
	// If the container was removed during this save, files.Save may have created the container's history directory
	// again. Remove that directory, which holds the file lists of earlier saves.
	if wait.IsClosed(s.stopped) {
		_ = os.RemoveAll(string(files.History)) // If the removal fails, Dirs.Sweep retries it.
	}
	return c, err
}

// Suspend implements runtime.Saver.
func (s saver) Suspend(ctx context.Context, to io.Writer, q runtime.SaveRequest, confirm func(runtime.Changes) error, ending func()) error {
	var killAtEnd, busy bool
	s.freezer.beforeFreeze = func(ctx context.Context) { busy = s.freezer.helper.isBusy(ctx) }
	err := s.whileRunning(ctx, func(ctx context.Context) error {
		return s.freezer.whileFrozen(ctx, func(ctx context.Context) error {
			changes, err := s.save(ctx, to, q, func(ctx context.Context, do func(context.Context) error) error { return do(ctx) })
			if err = cmp.Or(err, s.freezer.checkFrozen(ctx)); err == nil {
				changes.Busy = busy
				err = confirm(changes)
			}
			if err = cmp.Or(err, s.freezer.checkFrozen(ctx)); err == nil {
				killAtEnd = s.freezer.pause.setKillAtEnd(ctx, ending)
			}
			return err
		})
	})
	if killAtEnd {
		return nil
	}
	return err
}

// open implements savewriter.Container.Open. It opens the container's file system and finds its current mounts. The
// mounts are not cached, because a program can move a mount point by renaming one of its parent directories.
func (s saver) open(ctx context.Context) (from savewriter.Source, err error) {
	pids, err := cgroup.Pids(s.procs.cgroup)
	if err != nil {
		return from, err
	}
	files, err := s.procs.fileSystemAmong(pids)
	if err != nil {
		return from, err
	}
	if from.UIDs, from.GIDs, err = files.idMaps(); err != nil {
		return from, err
	}
	if err := files.checkMountPoints(s.datasets); err != nil {
		return from, err
	}
	if from.Volumes, from.Omit, err = files.otherMounts(s.dir); err != nil {
		return from, err
	}
	from.Writers = savewriter.WritersAmong(ctx, pids)
	if upper := files.upperDir(); upper != "" {
		layers, err := s.backend.Layers(ctx, files.rootMount())
		if err != nil {
			return from, err
		}
		if !filepath.IsAbs(upper) {
			upper = filepath.Join(layers.Base, upper)
		}
		if from.Upper, err = os.Open(upper); err != nil {
			return from, fmt.Errorf("%w: its node's agent cannot read the engine's directory: %w", runtime.ErrCannotSave, err)
		}
		from.UserXattr = layers.UserXattr()
		from.Links = savewriter.ImageLinks{
			Layers:  layers.ImageDirs(),
			Index:   overlaymount.IndexOf(files.rootMount(), layers.Base),
			History: s.dir.history(),
		}
		// Changed files are recognized by their ctime. On a disk, a file's ctime is updated when a process begins to
		// write to it through a memory mapping. On tmpfs that may not happen, so any file may have changed unnoticed.
		if inMemory(upper) {
			from.Writers.Unknown = true
		}
	}
	if from.Root, err = os.Open(files.path("root")); err != nil {
		from.Close()
	}
	return from, err
}

// whileRunning runs do() with a context that is cancelled when the program ends. If the program has ended by the time
// do() returns, whileRunning fails. The container or its image may then have been removed, so do() may have missed
// files.
func (s saver) whileRunning(ctx context.Context, do func(context.Context) error) error {
	switch {
	case os.Geteuid() != 0:
		return fmt.Errorf("%w: the agent of its node does not run as root: an operator has to start it as root", runtime.ErrCannotSave)
	// Refuse to save a gVisor container that was started by an earlier ECS release, because its files in /tmp could be
	// missed. If /tmp is empty when a container starts, gVisor may keep all of /tmp in its own memory, where the agent
	// can't read it. The current release avoids this by creating a directory in /tmp before the start.
	case s.procs.oldInit && s.procs.inGVisor():
		return fmt.Errorf("%w: an earlier release of ECS has started it in gVisor, which may hide the files in /tmp: use a new task", runtime.ErrCannotSave)
	case s.procs.cgroup == "":
		return fmt.Errorf("%w: the agent of its node cannot see the cgroups of containers", runtime.ErrCannotSave)
	}
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		defer cancel()
		select {
		case <-s.stopped:
		case <-s.ended:
		case <-ctx.Done():
		}
	})
	switch err := do(ctx); {
	case s.life.Err() != nil && !wait.IsClosed(s.stopped):
		return fmt.Errorf("%w: %w", runtime.ErrSaveLater, context.Cause(s.life))
	case wait.IsClosed(s.stopped), wait.IsClosed(s.ended), cgroup.Empty(s.procs.cgroup):
		return runtime.ErrEnded
	default:
		return err
	}
}
