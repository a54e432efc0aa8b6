package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/docker/docker/api/types/system"

	"ecs/agent/runtime"
	"ecs/agent/runtime/direct"
	"ecs/internal/task"
)

// Mode says what starts the containers of tasks without network.
type Mode string

// The modes. In each of them, the containers of an earlier process are adopted however they were started.
const (
	ModeDocker Mode = "docker" // the engine, as for the empty Mode
	ModeDirect Mode = "direct" // package direct; Probe fails where that does not work
	ModeAuto   Mode = "auto"   // package direct where it works, and otherwise the engine
)

// directPrograms returns the OCI runtimes, and prepares this process for them.
var directPrograms = sync.OnceValues(direct.Prepare)

// directChoice is whether and how containers are started directly.
type directChoice struct {
	program atomic.Int32 // index in directPrograms
	on      atomic.Bool
	trying  atomic.Value           // the id of the image of a trial that is under way, or ""
	used    atomic.Pointer[string] // the directory of the containers, once there were some
	probe   featureProbe
}

// current returns the path of the OCI runtime, or "".
func (d *directChoice) current() string {
	if programs, err := directPrograms(); err == nil {
		return programs[d.program.Load()]
	}
	return ""
}

func (r *Runtime) wantsDirect() bool { return r.cfg.Mode == ModeDirect || r.cfg.Mode == ModeAuto }

// startsDirectly reports whether a container does without the engine, which alone makes networks and quotas.
func (r *Runtime) startsDirectly(s task.Shape, engine facts) bool {
	return (r.direct.on.Load() || r.direct.trying.Load() == s.Image) && hasPlainRuntime(engine.Info) &&
		s.Network != task.NetworkEgress && s.Isolation == "" && storageOptions(s.Resources, engine.limitsDisk) == nil
}

// hasPlainRuntime reports whether the engine's default runtime isolates no more than crun and runc do.
func hasPlainRuntime(engine system.Info) bool {
	name := engine.DefaultRuntime
	return slices.Contains([]string{"runc", "crun", "io.containerd.runc.v2"}, filepath.Base(cmp.Or(engine.Runtimes[name].Path, name)))
}

// directDir returns the directory of this agent's containers. It is on the disk that the operator has chosen
// for the engine's.
func (r *Runtime) directDir(engine system.Info) string {
	return directDirOf(engine, r.cfg.Cluster, r.cfg.Node)
}

func directDirOf(engine system.Info, cluster, node string) string {
	return filepath.Join(cmp.Or(layersDir(engine, containerdConfig), engine.DockerRootDir), "ecs-direct@"+cluster+"@"+node)
}

// DirectContainers returns the directories of the containers that the agents of a cluster have started directly,
// and that the engine therefore does not list. node is a pattern for filepath.Match.
func DirectContainers(engine system.Info, cluster, node string) ([]string, error) {
	return filepath.Glob(filepath.Join(directDirOf(engine, cluster, node), "[^.]*"))
}

// probeDirect sets whether containers are started directly. It returns an error if they must be and can't. It
// waits for a trial until ctx ends.
func (r *Runtime) probeDirect(ctx context.Context, engine system.Info, e *runtime.Engine) error {
	direct.CollectOrphans() // those of containers that are not removed soon
	d := &r.direct
	if d.probe.needed() || d.on.Load() && r.probe.verdict() != nil { // for example after an upgrade of the engine
		r.chooseDirect(ctx, engine)
	}
	switch found := d.probe.last.Load(); {
	case found == nil: // see awaitDirectProbe
	case found.err == nil:
		e.Direct = filepath.Base(d.current())
	case found.final:
		e.DirectWhy = remedyFor(found.err)
	default:
		return fmt.Errorf("containers can't be started directly: %s; or set the agent's runtime to auto", remedyFor(found.err))
	}
	return nil
}

// awaitDirectProbe waits for the first trial before a new container, which the engine would start otherwise.
// The next Probe reports the result.
func (r *Runtime) awaitDirectProbe(ctx context.Context, s task.Shape, engine system.Info) {
	if d := &r.direct; r.wantsDirect() && d.probe.last.Load() == nil && d.trying.Load() != s.Image {
		r.chooseDirect(ctx, engine)
	}
}

// chooseDirect runs the trial that decides whether containers are started directly. It waits for it until ctx ends.
func (r *Runtime) chooseDirect(ctx context.Context, engine system.Info) {
	r.runProbe(ctx, &r.direct.probe, func(ctx context.Context) *probeResult {
		err := r.tryDirect(ctx, engine)
		r.direct.on.Store(err == nil)
		if err != nil && (ctx.Err() != nil || r.engineAway(ctx)) {
			return nil
		}
		return &probeResult{err: err, final: err == nil || r.cfg.Mode == ModeAuto}
	})
}

// tryDirect chooses the first OCI runtime that starts a container. An old crun refuses the configuration of a
// new engine.
func (r *Runtime) tryDirect(ctx context.Context, engine system.Info) error {
	programs, err := directPrograms()
	if err != nil {
		return err
	}
	if !hasPlainRuntime(engine) {
		return errors.New("the engine's default runtime is " + engine.DefaultRuntime)
	}
	return r.withEmptyImage(ctx, func(s task.Shape) (err error) {
		// The image can't be removed while its template is being made, which ends with r.life.
		if _, err := r.useTemplate(context.WithoutCancel(ctx), s, s.Image); err != nil {
			return err
		}
		defer r.templates.release(s.Image)
		r.direct.trying.Store(s.Image)
		defer r.direct.trying.Store("")
		for i, program := range programs {
			r.direct.program.Store(int32(i))
			if err = r.startAndRemove(ctx, s); err == nil {
				break
			}
			r.log.Warn("an OCI runtime starts no container", "runtime", program, "err", err)
		}
		return err
	})
}

// closeDirect removes the templates and the directory unless containers need them.
func (r *Runtime) closeDirect(ctx context.Context) {
	r.dropTemplates(ctx, func(*template) bool { return true })
	if dir := r.direct.used.Load(); dir != nil {
		if ids, err := direct.List(*dir); err == nil && len(ids) == 0 {
			_, _ = direct.RemoveAll(ctx, *dir) // Cleanup removes what is left
		}
	}
}
