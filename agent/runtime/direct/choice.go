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

// Mode selects whether the engine or an OCI runtime starts the containers of tasks.
type Mode string

// These are the modes. In every mode, a restarted agent takes over the containers that its previous process has
// started, whether Docker or an OCI runtime started them.
const (
	// ModeDocker has the engine start all containers. The empty Mode means the same.
	ModeDocker Mode = "docker"
	// ModeDirect starts containers with crun or runc. If that does not work on this machine, Runtime.Probe returns an
	// error, so the node takes no tasks.
	ModeDirect Mode = "direct"
	// ModeAuto starts containers with crun or runc where that works, and otherwise with the engine.
	ModeAuto Mode = "auto"
)

// ociPrograms returns the paths of the installed OCI runtimes. The first call also makes this process a subreaper, so
// that it learns the exit codes of containers.
var ociPrograms = sync.OnceValues(oci.Prepare)

// choice decides whether containers are started directly (without Docker), and with which OCI runtime. To find out what
// works, it runs a probe, which starts test containers.
type choice struct {
	mode       Mode
	engine     *docker.Engine
	prober     *docker.Prober
	references *references
	life       *container.Lifetime
	log        *slog.Logger

	probe          docker.FeatureProbe
	probeSucceeded atomic.Bool
	programIndex   atomic.Int32 // programIndex selects the chosen OCI runtime from the result of ociPrograms.
	// testImage holds the image id of the probe's test containers while the probe tests the OCI runtimes. At other
	// times it is empty.
	testImage atomic.Value
}

// program returns the path of the chosen OCI runtime, or "" if this process can't use any.
func (c *choice) program() string {
	if programs, err := ociPrograms(); err == nil {
		return programs[c.programIndex.Load()]
	}
	return ""
}

func (c *choice) wanted() bool { return c.mode == ModeDirect || c.mode == ModeAuto }

// startsDirectly reports whether a container with the settings s is started directly, that is, without Docker.
//
// A container needs Docker if it has a file system quota or runs in gVisor. A container that allows setuid programs
// also needs Docker if the agent has no_new_privs set, because a directly started container would inherit that flag.
//
// If it is not known yet whether direct starts work on this machine, startsDirectly runs the probe and waits for it. It
// returns an error if c.mode is ModeDirect and direct starts do not work.
func (c *choice) startsDirectly(ctx context.Context, s task.Shape, engine docker.Facts) (bool, error) {
	isProbe := s.Image != "" && c.testImage.Load() == s.Image
	if c.wanted() && c.probe.Last() == nil && !isProbe {
		c.runProbe(ctx, engine.Info)
	}
	if !hasPlainRuntime(engine.Info) || s.Isolation != "" || engine.SetsQuota(s.Resources) || s.AllowSetuid && privilege.NoNewPrivs() {
		return false, nil
	}
	works := c.probeSucceeded.Load() || isProbe
	if !works && c.mode == ModeDirect {
		return false, errors.New("the agent's runtime is direct, and its probe of direct starts has not succeeded")
	}
	return works, nil
}

// startFailed reports a failed container start to c.prober, which then checks whether the node can start containers at
// all. It does nothing while the OCI runtimes are being tested, because failures are expected then.
func (c *choice) startFailed(err error) {
	if image, _ := c.testImage.Load().(string); image == "" {
		c.prober.StartFailed(err)
	}
}

// hasPlainRuntime reports whether Docker's default runtime is crun or runc. If it is not, the agent must not bypass
// Docker, because that runtime may isolate containers more strongly than crun or runc do.
func hasPlainRuntime(engine system.Info) bool {
	name := engine.DefaultRuntime
	return slices.Contains([]string{"runc", "crun", "io.containerd.runc.v2"}, filepath.Base(cmp.Or(engine.Runtimes[name].Path, name)))
}

// describe records in the report e whether the agent starts containers directly, without Docker. It returns an error if
// c.mode is ModeDirect and direct starts do not work. If necessary, describe first starts test containers to find out,
// and waits for the result until ctx ends.
func (c *choice) describe(ctx context.Context, engine system.Info, e *runtime.Engine) error {
	// Reap the zombie processes that OCI runtimes leave behind. Removing a container reaps them too, but the next
	// removal may be a long time away.
	oci.CollectOrphans()
	if err := oci.CheckParent(); err != nil {
		return c.explain(err, e)
	}
	// Run the probe of direct starts if it has not succeeded yet and is due. Also run it if it has succeeded but
	// containers now fail to start, for example after an upgrade of Docker.
	if c.probe.Needed() || c.probeSucceeded.Load() && c.prober.Verdict() != nil {
		c.runProbe(ctx, engine)
	}
	switch found := c.probe.Last(); {
	case found == nil: // It is not known yet whether direct starts work. c.startsDirectly waits to find out.
	case found.Err == nil:
		e.Direct = filepath.Base(c.program())
	default:
		return c.explain(found.Err, e)
	}
	return nil
}

// explain records in the report e why containers are not started directly. If c.mode is ModeDirect, explain returns the
// reason as an error instead.
func (c *choice) explain(why error, e *runtime.Engine) error {
	if c.mode == ModeDirect {
		return fmt.Errorf("containers can't be started directly: %s; or set the agent's runtime to auto", docker.RemedyFor(why))
	}
	e.DirectWhy = docker.RemedyFor(why)
	return nil
}

// runProbe tests whether containers can be started without Docker, and stores the answer in c.probeSucceeded. It waits
// for the test until ctx ends.
func (c *choice) runProbe(ctx context.Context, engine system.Info) {
	c.probe.Run(ctx, c.life, func(ctx context.Context) *docker.ProbeResult {
		// Starting a container without Docker requires a parent cgroup. If there is none, the agent falls back to
		// Docker, even for a test container. A test of the OCI runtimes would then prove nothing, so it is skipped.
		if oci.CheckParent() != nil {
			return nil
		}
		err := c.pickProgram(ctx, engine)
		c.probeSucceeded.Store(err == nil)
		if err != nil && (ctx.Err() != nil || c.engine.Away(ctx)) {
			return nil
		}
		return &docker.ProbeResult{Err: err, Urgent: c.mode == ModeDirect}
	})
}

// pickProgram chooses the first OCI runtime that can start a container. An installed runtime may not work: an old crun
// refuses the container configuration that a new Docker writes.
func (c *choice) pickProgram(ctx context.Context, engine system.Info) error {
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
		// acquire waits until Docker has started the container whose configuration the test containers copy. Only the
		// agent's shutdown may interrupt the wait, not ctx. The reason is that the empty image is removed when this
		// function returns, and the removal would fail while Docker is starting a container from it.
		if _, err := c.references.acquire(context.WithoutCancel(ctx), s, s.Image); err != nil {
			return err
		}
		defer c.references.release(s.Image)
		c.testImage.Store(s.Image)
		defer c.testImage.Store("")
		for i, program := range programs {
			if err = oci.CheckVersion(ctx, program); err != nil {
				c.log.Warn("an OCI runtime is not used", "runtime", program, "why", err)
				continue
			}
			c.programIndex.Store(int32(i))
			if err = c.prober.StartAndRemove(ctx, s); err == nil {
				// crun compiles the seccomp filter during the first start, and later starts reuse the compiled filter.
				// A second start is needed to test that reuse.
				err = c.prober.StartAndRemove(ctx, s)
			}
			if err == nil {
				break
			}
			c.log.Warn("an OCI runtime starts no container", "runtime", program, "err", err)
		}
		return err
	})
}
