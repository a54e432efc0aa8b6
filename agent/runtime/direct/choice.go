package direct

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/docker/docker/api/types/system"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container"
	"ecs/agent/runtime/container/privilege"
	"ecs/agent/runtime/direct/oci"
	"ecs/agent/runtime/docker"
	"ecs/internal/task"
)

// Mode says what starts the containers of tasks.
type Mode string

// The modes. In each of them, the containers of an earlier process are adopted however they were started.
const (
	ModeDocker Mode = "docker" // the engine, as for the empty Mode
	ModeDirect Mode = "direct" // crun or runc; Probe fails where that does not work
	ModeAuto   Mode = "auto"   // crun or runc where that works, and otherwise the engine
)

// ociPrograms returns the OCI runtimes, and prepares this process for them.
var ociPrograms = sync.OnceValues(oci.Prepare)

// choice decides whether containers are started directly, and with which OCI runtime. It finds
// that out with a probe.
type choice struct {
	mode       Mode
	engine     *docker.Engine
	prober     *docker.Prober
	references *references
	life       *container.Lifetime
	log        *slog.Logger

	probe  docker.FeatureProbe
	on     atomic.Bool
	index  atomic.Int32 // of the OCI runtime in ociPrograms
	trying atomic.Value // the id of the image of a probe that is under way, or ""
}

// program returns the path of the OCI runtime, or "".
func (c *choice) program() string {
	if programs, err := ociPrograms(); err == nil {
		return programs[c.index.Load()]
	}
	return ""
}

func (c *choice) wanted() bool { return c.mode == ModeDirect || c.mode == ModeAuto }

// startsDirectly reports whether a container is started without the engine. Only the engine can
// give a container a disk quota or gVisor, or spare it a no_new_privs that this process has. If no probe has a result yet,
// startsDirectly waits for one, and the next describe reports it.
// It returns an error if the container must be started directly and can't.
func (c *choice) startsDirectly(ctx context.Context, s task.Shape, engine docker.Facts) (bool, error) {
	isProbe := s.Image != "" && c.trying.Load() == s.Image
	if c.wanted() && c.probe.Last() == nil && !isProbe {
		c.choose(ctx, engine.Info)
	}
	if !hasPlainRuntime(engine.Info) || s.Isolation != "" || engine.SetsQuota(s.Resources) || s.AllowSetuid && privilege.NoNewPrivs() {
		return false, nil
	}
	works := c.on.Load() || isProbe
	if !works && c.mode == ModeDirect {
		return false, errors.New("the agent's runtime is direct, and its probe of direct starts has not succeeded")
	}
	return works, nil
}

// startFailed passes the error of a failed start to the prober, except while this choice's own
// probe runs. That probe expects failures, and goes on to the next OCI runtime.
func (c *choice) startFailed(err error) {
	if image, _ := c.trying.Load().(string); image == "" {
		c.prober.StartFailed(err)
	}
}

// hasPlainRuntime reports whether the engine's default runtime isolates no more than crun and runc do.
func hasPlainRuntime(engine system.Info) bool {
	name := engine.DefaultRuntime
	return slices.Contains([]string{"runc", "crun", "io.containerd.runc.v2"}, filepath.Base(cmp.Or(engine.Runtimes[name].Path, name)))
}

// describe records in e whether containers are started directly. It returns an error if they must be
// and can't. It waits for a probe until ctx ends.
func (c *choice) describe(ctx context.Context, engine system.Info, e *runtime.Engine) error {
	oci.CollectOrphans() // a removal does that too, but a container may run for long
	if err := oci.CheckParent(); err != nil {
		return c.explain(err, e)
	}
	if c.probe.Needed() || c.on.Load() && c.prober.Verdict() != nil { // for example after an upgrade of the engine
		c.choose(ctx, engine)
	}
	switch found := c.probe.Last(); {
	case found == nil: // see startsDirectly
	case found.Err == nil:
		e.Direct = filepath.Base(c.program())
	default:
		return c.explain(found.Err, e)
	}
	return nil
}

// explain records in e why containers are not started directly, or returns it if they must be.
func (c *choice) explain(why error, e *runtime.Engine) error {
	if c.mode == ModeDirect {
		return fmt.Errorf("containers can't be started directly: %s; or set the agent's runtime to auto", docker.RemedyFor(why))
	}
	e.DirectWhy = docker.RemedyFor(why)
	return nil
}

// choose runs the probe that decides whether containers are started directly. It waits for it until ctx ends.
func (c *choice) choose(ctx context.Context, engine system.Info) {
	c.probe.Run(ctx, c.life, func(ctx context.Context) *docker.ProbeResult {
		if oci.CheckParent() != nil { // the engine would start the probe's container
			return nil
		}
		err := c.try(ctx, engine)
		c.on.Store(err == nil)
		if err != nil && (ctx.Err() != nil || c.engine.Away(ctx)) {
			return nil
		}
		return &docker.ProbeResult{Err: err, Urgent: c.mode == ModeDirect}
	})
}

// try chooses the first OCI runtime that starts a container. An old crun refuses the configuration of a
// new engine.
func (c *choice) try(ctx context.Context, engine system.Info) error {
	programs, err := ociPrograms()
	if err != nil {
		return err
	}
	if !hasPlainRuntime(engine) {
		return errors.New("the engine's default runtime is " + engine.DefaultRuntime)
	}
	if err := oci.CheckWritable(docker.DataDir(engine)); err != nil {
		return err
	}
	return c.prober.WithEmptyImage(ctx, func(s task.Shape) (err error) {
		// The image can't be removed while its reference container is being made, so this wait ends only with c.life.
		if _, err := c.references.acquire(context.WithoutCancel(ctx), s, s.Image); err != nil {
			return err
		}
		defer c.references.release(s.Image)
		c.trying.Store(s.Image)
		defer c.trying.Store("")
		for i, program := range programs {
			if err = oci.CheckVersion(ctx, program); err != nil {
				c.log.Warn("an OCI runtime is not used", "runtime", program, "why", err)
				continue
			}
			c.index.Store(int32(i))
			if err = c.prober.StartAndRemove(ctx, s); err == nil {
				err = c.prober.StartAndRemove(ctx, s) // with the seccomp filter that crun has compiled for the first
			}
			if err == nil {
				break
			}
			c.log.Warn("an OCI runtime starts no container", "runtime", program, "err", err)
		}
		return err
	})
}
