package docker

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/direct"
	"ecs/internal/task"
)

// fullID matches a complete image id. The engine also accepts any unique prefix, even a
// single digit, which could select another task's image.
var fullID = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// Create implements runtime.Runtime. It needs one call to the engine, unless the task
// needs a network, the container's name is in use or the image was not used before.
func (r *Runtime) Create(ctx context.Context, o runtime.StartRequest) (runtime.Container, error) {
	if !fullID.MatchString(o.Image.ID) {
		return nil, fmt.Errorf("create container: image %q is not a full id", o.Image.ID)
	}
	if f := refuse(o); f != nil {
		return nil, f
	}
	request, err := r.initOrder(ctx, o)
	if err != nil {
		return nil, fmt.Errorf("create container: %w", err)
	}
	shape := o.Spec.Shape()
	shape.Image = o.Image.ID
	c, err := r.build(ctx, o.AttemptID, shape)
	if err != nil {
		return nil, err
	}
	c.assign(o, request)
	return c, nil
}

// build makes the container of a token, and its directory.
func (r *Runtime) build(ctx context.Context, t task.AttemptID, s task.Shape) (*attempt, error) {
	engine, err := r.info(ctx)
	if err != nil {
		return nil, fmt.Errorf("create container: %w", err)
	}
	if !isTemplateAttemptID(t) {
		r.awaitDirectProbe(ctx, s, engine.Info)
	}
	h, err := r.makeDir(t, rootOf(engine.Info))
	if err != nil {
		return nil, fmt.Errorf("create container: %w", err)
	}
	nonce := rand.Text()
	var c *attempt
	directly := !isTemplateAttemptID(t) && r.startsDirectly(s, engine)
	if directly {
		c, err = r.buildDirect(ctx, t, s, h, nonce, engine)
	}
	if !directly || errors.As(err, new(direct.Unsupported)) {
		c, err = r.buildInEngine(ctx, t, s, h, nonce, engine)
	}
	if err != nil {
		r.startProbe(err)
		return nil, errors.Join(fmt.Errorf("create container %s: %w", containerName(t, s.Network), err), h.remove())
	}
	c.nonce, c.ulimits = nonce, s.Ulimits != ""
	return c, nil
}

// buildInEngine has the engine make a container with the directory h.
func (r *Runtime) buildInEngine(ctx context.Context, t task.AttemptID, s task.Shape, h hostDir, nonce string, engine facts) (*attempt, error) {
	gvisor, err := ociRuntime(engine.Info, s.Isolation)
	if err != nil {
		return nil, err
	}
	offline, err := r.dirs.offlineDir()
	if err != nil {
		return nil, err
	}
	make := func(ctx context.Context) (string, error) {
		network, err := r.network(ctx, s.Network)
		if err != nil {
			return "", err
		}
		config, host := r.containerConfig(t, s, nonce), hostConfig(s, network, mounted{home: h.path, offline: offline}, engine)
		if gvisor != "" {
			if err := r.useGVisor(ctx, gvisor, h, config, host); err != nil {
				return "", err
			}
		}
		if isTemplateAttemptID(t) {
			config.Cmd, config.StopSignal = []string{initwire.Hold}, "SIGKILL"
		}
		return r.create(ctx, containerName(t, s.Network), config, host)
	}
	id, err := make(ctx)
	if r.egress != nil && networkGone(err) {
		if err = r.egress.forget(ctx); err == nil {
			id, err = make(ctx)
		}
	}
	if err != nil {
		return nil, err
	}
	c := newAttempt(r, id, h)
	c.gvisor = gvisor != ""
	if s.Network == task.NetworkEgress {
		c.recreate = make
	}
	return c, nil
}

// makeDir makes the container's directory and replaces one of an earlier Create. root is
// the container's user 0 as seen on this machine.
func (r *Runtime) makeDir(t task.AttemptID, root owner) (hostDir, error) {
	binary, err := r.dirs.install()
	if err == nil {
		err = chownBinary(binary, root)
	}
	if err != nil {
		return hostDir{}, err
	}
	return r.dirs.build(t, binary)
}

// network returns the engine's name of the network that the task asked for.
func (r *Runtime) network(ctx context.Context, want task.Network) (string, error) {
	if want != task.NetworkEgress {
		return "none", nil
	}
	if r.egress == nil {
		return "", fmt.Errorf("this node offers no network to tasks")
	}
	return r.egress.ensure(ctx)
}

// create makes the container. It replaces a container of the same attempt, which an
// earlier create left if its answer was lost. After an error no container of that name is
// left, as far as the engine still answers; Reap removes the rest.
func (r *Runtime) create(ctx context.Context, name string, c *container.Config, h *container.HostConfig) (string, error) {
	id, err := r.createOnce(ctx, name, c, h)
	if errdefs.IsConflict(err) {
		if err := r.discard(ctx, name); err != nil {
			return "", fmt.Errorf("replace the one that is there: %w", err)
		}
		id, err = r.createOnce(ctx, name, c, h)
	}
	if err == nil {
		return id, nil
	}
	if h.StorageOpt != nil && strings.Contains(err.Error(), "--storage-opt is supported only") {
		// The file system has quotas, but the engine may not use them (moby, quota.NewControl).
		h.StorageOpt = nil
		return r.create(ctx, name, c, h)
	}
	if !isRefusal(err) {
		// The engine may have made it anyway.
		undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), shortCall)
		defer cancel()
		if left := r.discard(undo, name); left != nil {
			r.log.Warn("container may be left behind", "container", name, "err", left)
		}
	}
	err = createError(err)
	if errors.Is(err, runtime.ErrNoImage) {
		r.lookups.forget() // before the engine's event arrives
	}
	return "", err
}

func (r *Runtime) createOnce(ctx context.Context, name string, c *container.Config, h *container.HostConfig) (string, error) {
	var made container.CreateResponse
	err := r.call(ctx, "create", longCall, func(ctx context.Context) (err error) {
		made, err = r.client.ContainerCreate(ctx, c, h, nil, nil, name)
		return err
	})
	return made.ID, err
}

// discard removes the container of that name if it is this agent's. It returns no error
// if there is none, and one if it belongs to another program.
func (r *Runtime) discard(ctx context.Context, name string) error {
	found, err := r.inspect(ctx, name)
	if errdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	if found.Config == nil || !r.owns(found.Config.Labels) {
		return fmt.Errorf("container %s does not belong to this agent: remove or rename it", name)
	}
	return r.remove(ctx, found.ID)
}

func (r *Runtime) inspect(ctx context.Context, id string) (container.InspectResponse, error) {
	var found container.InspectResponse
	err := r.call(ctx, "inspect", shortCall, func(ctx context.Context) (err error) {
		found, err = r.client.ContainerInspect(ctx, id)
		return err
	})
	return found, err
}
