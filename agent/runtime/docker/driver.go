package docker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	engineapi "github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container"
	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/egress"
	"ecs/internal/task"
)

// Driver implements container.Driver for containers that the engine starts. It is safe for concurrent use.
type Driver struct {
	engine *Engine
	images *Images
	dirs   *container.Dirs
	egress *egress.Network
	data   *dataDirs
}

// NewDriver makes a Driver without any I/O. network is nil if tasks can't have a network.
func NewDriver(engine *Engine, images *Images, dirs *container.Dirs, network *egress.Network) *Driver {
	return &Driver{engine: engine, images: images, dirs: dirs, egress: network, data: &dataDirs{machine: machineRoot, log: engine.log}}
}

// Describe checks that the engine runs on this machine and responds, and returns a description of the engine.
func (d *Driver) Describe(ctx context.Context) (runtime.Engine, Facts, error) {
	host := d.engine.client.DaemonHost()
	if !strings.HasPrefix(host, "unix://") {
		return runtime.Engine{}, Facts{}, fmt.Errorf("docker engine at %s: it has to be on this machine, because the agent connects to its containers directly", host)
	}
	if _, err := d.dirs.Install(); err != nil {
		return runtime.Engine{}, Facts{}, fmt.Errorf("prepare for containers: %w", err)
	}
	if err := d.engine.alive(ctx); err != nil {
		d.engine.forgetFacts()
		if client.IsErrConnectionFailed(err) {
			return runtime.Engine{}, Facts{}, fmt.Errorf("nothing responds at %s: start Docker Engine (systemctl start docker)", host)
		}
		return runtime.Engine{}, Facts{}, fmt.Errorf("docker engine at %s: %w", host, err)
	}
	f, err := d.engine.Facts(ctx)
	if err != nil {
		return runtime.Engine{}, Facts{}, fmt.Errorf("docker engine at %s: %w", host, err)
	}
	e := runtime.Engine{
		Version:    f.ServerVersion,
		APIVersion: d.engine.client.ClientVersion(),
		MilliCPU:   int64(f.NCPU) * 1000,
		Memory:     f.MemTotal,
		Dir:        f.DockerRootDir,
		Layers:     layersDir(f.Info, containerdConfig, machineRoot),
	}
	e.Setuid, e.GVisorSetuid = honoursSetuid(f.Info, ""), honoursSetuid(f.Info, task.IsolationGVisor)
	e.PullsImages = pullSettingsOf(f.Info).OnlyEngineReaches()
	e.KeepsHoles = f.layerDirs != ""
	e.Unfit = d.data.unfit(e.Dir, e.Layers)
	// If the node is unfit, tasks with a disk limit wait for its repair like all others, instead of being refused.
	e.NoDiskLimit = e.Unfit == "" && !(readable(e.Dir) && readable(e.Layers))
	e.Description = fmt.Sprintf("Docker %s, %s, API %s, cgroup v%s", e.Version, imageStore(f.Info), e.APIVersion, f.CgroupVersion)
	return e, f, nil
}

// ProbeNetwork sets e.Egress if tasks can have a network, and e.EgressWhy if they can't. It returns an error if the
// network has worked before and does not work now.
func (d *Driver) ProbeNetwork(ctx context.Context, e *runtime.Engine) error {
	if d.egress == nil {
		e.EgressWhy = "tasks on this node can't have a network: egress is off"
		return nil
	}
	switch _, err := d.egress.Ensure(ctx); {
	case err == nil:
		e.Egress = true
	case d.egress.WasReady():
		// The network has worked before, so the fault is probably brief. Returning the error marks the node as
		// unhealthy, and tasks that need a network wait for it to recover. If the node reported "no network" instead,
		// and no other node had one, the cluster would reject those tasks.
		return err
	default:
		e.EgressWhy = runtime.Reason(err.Error())
	}
	return nil
}

// Build creates a container without starting it. It normally makes only one call to the engine. It makes more if the
// task needs a network, if a sandbox is resumed, or if the container's name is in use.
func (d *Driver) Build(ctx context.Context, p container.Plan) (container.Backend, error) {
	engine, err := d.engine.Facts(ctx)
	if err != nil {
		return nil, err
	}
	if err := d.checkVolumes(ctx, p); err != nil {
		return nil, err
	}
	if err := chownInit(p.Dir, engine.Info); err != nil {
		return nil, err
	}
	gvisor, err := ociRuntime(engine.Info, p.Shape.Isolation)
	if err != nil {
		return nil, err
	}
	b := &backend{engine: d.engine, record: container.Record{GVisor: gvisor != ""}, hasUlimits: p.Shape.Ulimits != ""}
	b.record.Container, err = d.create(ctx, p, engine, gvisor)
	if p.Shape.Network == task.NetworkEgress {
		b.recreate = func(ctx context.Context) (string, error) {
			if err := d.egress.Forget(ctx); err != nil {
				return "", err
			}
			return d.create(ctx, p, engine, gvisor)
		}
		if networkGone(err) {
			b.record.Container, err = b.recreate(ctx)
		}
	}
	if err != nil {
		return nil, err
	}
	return b, nil
}

// create asks the engine to create a container, and returns the container's id. gvisor is the engine's name for the
// gVisor runtime, or "" if the container does not use gVisor.
func (d *Driver) create(ctx context.Context, p container.Plan, engine Facts, gvisor string) (string, error) {
	etcFiles, err := d.dirs.OfflineFiles()
	if err != nil {
		return "", err
	}
	network, err := d.network(ctx, p.Shape.Network)
	if err != nil {
		return "", err
	}
	config, host := containerConfig(p, d.engine.labels(p.AttemptID)), hostConfig(p, network, etcFiles, engine)
	if gvisor != "" {
		if err := d.useGVisor(ctx, gvisor, p.Dir, config, host); err != nil {
			return "", err
		}
	}
	if p.GPUs != nil {
		if err := d.requestGPUs(ctx, p, engine.Info, config, host); err != nil {
			return "", err
		}
	}
	if p.Resumed {
		// Under gVisor, useGVisor has set the working directory to /tmp/.ecs-start, which the engine would have to
		// create. That could fail for a resumed sandbox, which may have replaced /tmp with a file before it was saved.
		// So start in "/", and let the call of setAside below create the directory. Without gVisor, the working
		// directory is "/" already.
		config.WorkingDir = "/"
	}
	if IsReference(p.AttemptID) {
		config.Cmd, config.StopSignal = []string{initwire.Hold}, "SIGKILL"
		// This is a reference container: an idle Docker container whose image layers and network are used by the
		// containers that the agent starts without Docker. It must keep running. If it stopped, `docker system prune`
		// could remove it, and then the layers and the network. With this restart policy, a restarted engine starts the
		// container before it serves any request, including a prune.
		host.RestartPolicy.Name = engineapi.RestartPolicyAlways
	}
	id, err := d.engine.create(ctx, container.Name(p.AttemptID, p.Shape.Network), config, host)
	if errors.Is(err, runtime.ErrNoImage) {
		// The image is gone, so the cache of image lookups is out of date. The engine's event about the removal would
		// clear the cache too, but that event may arrive later.
		d.images.lookups.forget()
	}
	if err != nil || !p.Resumed {
		return id, err
	}
	if err := d.engine.setAside(ctx, id, gvisor != ""); err != nil {
		return "", errors.Join(err, d.engine.remove(ctx, id)) // If the removal fails, Reap repeats it.
	}
	return id, nil
}

// network returns the name of the Docker network to use for a task that wants the given kind of network.
func (d *Driver) network(ctx context.Context, want task.Network) (string, error) {
	if want != task.NetworkEgress {
		return "none", nil
	}
	if d.egress == nil {
		return "", fmt.Errorf("this node offers no network to tasks")
	}
	offer, err := d.egress.Ensure(ctx)
	return offer.Name, err
}

// Find implements container.Driver.
func (d *Driver) Find(ctx context.Context, r container.Record) (container.Backend, task.AttemptID, error) {
	found, err := d.engine.inspect(ctx, r.Container)
	if err != nil && !errdefs.IsNotFound(err) {
		return nil, task.AttemptID{}, err
	}
	if err == nil && found.Config != nil && d.engine.owns(found.Config.Labels) {
		if t, ok := attemptIDOf(found.Config.Labels); ok {
			r.StopSignal = found.Config.StopSignal
			return &backend{engine: d.engine, record: r}, t, nil
		}
	}
	return nil, task.AttemptID{}, runtime.ErrGone
}

// List returns this agent's containers in two groups. references has the reference containers, which run no task and
// only serve as templates for other containers. containers has all the others.
func (d *Driver) List(ctx context.Context) (containers, references []container.Summary, err error) {
	var found []engineapi.Summary
	err = d.engine.call(ctx, "list", shortCall, func(ctx context.Context) (err error) {
		found, err = d.engine.client.ContainerList(ctx, engineapi.ListOptions{All: true, Filters: d.engine.ownFilter()})
		return err
	})
	for _, c := range found {
		t, _ := attemptIDOf(c.Labels)
		s := container.Summary{ID: c.ID, AttemptID: t, Exited: c.State == engineapi.StateExited}
		// Reference containers are recognised by their special attempt ID. Their label (labelReference) can't be
		// trusted, because a container inherits its image's labels, and any image could set that one.
		if IsReference(t) {
			references = append(references, s)
		} else {
			containers = append(containers, s)
		}
	}
	return containers, references, err
}

// Restart starts an exited container again. It is used for reference containers, which serve as templates for other
// containers and must keep running.
func (d *Driver) Restart(ctx context.Context, id string) error {
	return d.engine.client.ContainerStart(ctx, id, engineapi.StartOptions{})
}

// Remove implements container.Driver.
func (d *Driver) Remove(ctx context.Context, id string) error { return d.engine.remove(ctx, id) }

// create creates a container with the given name. If the response to an earlier call was lost, that container may
// already exist, and create replaces it.
//
// If create fails, it removes what it may have created. If the engine does not respond to the removal, Reap removes the
// container later.
func (e *Engine) create(ctx context.Context, name string, c *engineapi.Config, h *engineapi.HostConfig) (string, error) {
	id, err := e.createOnce(ctx, name, c, h)
	// A conflict means that an earlier container has the same name and must be removed. That can take several tries.
	// While the engine is still creating that container, the name is already taken, but removeByName can't find the
	// container yet (see daemon.create in Docker's source).
	for pauses, began := retryPauses(), time.Now(); errdefs.IsConflict(err) && time.Since(began) < longCall && pauses.Wait(ctx) == nil; {
		if err := e.removeByName(ctx, name); err != nil {
			return "", fmt.Errorf("replace an earlier container: %w", err)
		}
		id, err = e.createOnce(ctx, name, c, h)
	}
	if err == nil {
		return id, nil
	}
	if h.StorageOpt != nil && strings.Contains(err.Error(), "--storage-opt is supported only") {
		// The file system supports disk quotas, but the engine has failed to set them up (see quota.NewControl in
		// Docker's source). Create the container without a quota.
		h.StorageOpt = nil
		return e.create(ctx, name, c, h)
	}
	if !isRefusal(err) {
		// The engine may have created the container despite the error.
		undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), shortCall)
		defer cancel()
		if left := e.removeByName(undo, name); left != nil {
			e.log.Warn("container may be left behind", "container", name, "err", left)
		}
	}
	return "", createError(err)
}

func (e *Engine) createOnce(ctx context.Context, name string, c *engineapi.Config, h *engineapi.HostConfig) (string, error) {
	var made engineapi.CreateResponse
	err := e.call(ctx, "create", longCall, func(ctx context.Context) (err error) {
		made, err = e.client.ContainerCreate(ctx, c, h, nil, nil, name)
		return err
	})
	return made.ID, err
}

// removeByName removes the container with the given name. It returns nil if there is no such container. If the
// container does not belong to this agent, removeByName leaves it alone and returns an error.
func (e *Engine) removeByName(ctx context.Context, name string) error {
	var found engineapi.InspectResponse
	// This call needs the long timeout. If the engine is starting the container, the engine responds only after the
	// start has finished.
	err := e.call(ctx, "inspect", longCall, func(ctx context.Context) (err error) {
		found, err = e.client.ContainerInspect(ctx, name)
		return err
	})
	if errdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	if found.Config == nil || !e.owns(found.Config.Labels) {
		return fmt.Errorf("container %s does not belong to this agent: remove or rename it", name)
	}
	return e.remove(ctx, found.ID)
}
