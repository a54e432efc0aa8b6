package container

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"

	"ecs/agent/runtime"
	"ecs/agent/runtime/allowlist"
	"ecs/agent/runtime/cdi"
	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/dataset"
	"ecs/internal/cgroup"
	"ecs/internal/lazy"
	"ecs/internal/task"
)

// Driver makes, finds and removes the containers of one agent.
type Driver interface {
	// Build makes a container without starting it. The new container replaces an earlier container of the same attempt.
	Build(ctx context.Context, p Plan) (Backend, error)
	// Find returns the container that a record describes, and the attempt ID with which the container was built. A warm
	// container is built before it has a task, so its attempt ID is made up. The error is runtime.ErrGone if this agent
	// has no such container.
	Find(ctx context.Context, r Record) (Backend, task.AttemptID, error)
	// List returns this agent's containers of tasks and its reference containers. A reference container runs no
	// program, and only supplies the configuration for containers that are started without Docker.
	List(ctx context.Context) (containers, references []Summary, err error)
	// Remove removes a container in any state.
	Remove(ctx context.Context, id string) error
}

// Config holds what a Manager needs.
type Config struct {
	Driver Driver
	// Image returns the settings of the image with that id.
	Image  func(ctx context.Context, id string) (ImageConfig, error)
	Dirs   *Dirs
	Starts *StartQueue
	// DataStarts is the queue for containers with data sets. It is separate from Starts, so that a file system that
	// hangs does not hold up other containers.
	DataStarts *StartQueue
	Datasets   *dataset.Monitor
	CDI        cdi.Files
	// Fence is the client for the fence. It is nil if the node runs no fence.
	Fence Fence
	// Hosts enforces the allowlists of tasks. It is nil if tasks can't have an allowlist of hosts.
	Hosts *allowlist.Service
	// StartFailed receives the error of every container that could not be built or launched.
	StartFailed func(error)
	// Life is the context of all goroutines that serve the containers. Cancelling it ends those goroutines, but the
	// containers keep running.
	Life *Lifetime
	Log  *slog.Logger
}

// Manager creates one agent's containers, and adopts those that an earlier process of the agent has left. It also
// tracks which attempt each warm container was given to. It is safe for concurrent use.
type Manager struct {
	cfg          Config
	warmAttempts warmAttempts
	boosts       boosts
}

// NewManager makes a Manager. NewManager itself does no I/O.
func NewManager(cfg Config) *Manager { return &Manager{cfg: cfg} }

// fullID matches a complete image id. Only complete ids are allowed, because the engine would also accept any unique
// prefix. Even a single digit could then select another task's image.
var fullID = lazy.Regexp(`^sha256:[0-9a-f]{64}$`)

// Create makes a container for an attempt, without starting it. It implements runtime.Runtime.Create.
func (m *Manager) Create(ctx context.Context, o runtime.StartRequest) (runtime.Container, error) {
	if !fullID().MatchString(o.Image.ID) {
		return nil, fmt.Errorf("create container: image %q is not a full id", o.Image.ID)
	}
	if f := checkArguments(o); f != nil {
		return nil, f
	}
	request, err := m.initRequest(ctx, o)
	if err != nil {
		return nil, fmt.Errorf("create container: %w", err)
	}
	shape := o.Spec.Shape()
	shape.Image = o.Image.ID
	var gpus *cdi.Devices
	if len(o.GPUs) > 0 {
		if gpus, err = m.cfg.CDI.Select(o.GPUs); err != nil {
			return nil, fmt.Errorf("create container: %w", err)
		}
		addGPUs(request, gpus)
	}
	c, err := m.build(ctx, o.AttemptID, shape, o.Spec.Stored.Saved, gpus)
	if err != nil {
		return nil, err
	}
	c.procs.gpus = o.GPUs
	c.assign(o, request)
	return c, nil
}

// build makes a container and its directory. resumed is true if the image holds the saved files of a sandbox. gpus
// may be nil.
func (m *Manager) build(ctx context.Context, t task.AttemptID, s task.Shape, resumed bool, gpus *cdi.Devices) (
	*container, error) {
	data, err := m.cfg.Datasets.Prepare(ctx, s.Mounts())
	if err != nil {
		return nil, fmt.Errorf("create container: %w", err)
	}
	plan, err := m.cfg.Dirs.Plan(t, s)
	if err != nil {
		return nil, fmt.Errorf("create container: %w", err)
	}
	plan.Resumed = resumed
	plan.Datasets = data.Binds
	plan.GPUs = gpus
	backend, err := m.cfg.Driver.Build(ctx, plan)
	if err != nil {
		err = blameDatasets(ctx, err, data)
		m.cfg.StartFailed(err)
		return nil, errors.Join(fmt.Errorf("create container %s: %w", Name(t, s.Network), err), plan.Dir.Remove())
	}
	procs := &processes{backend: backend, nonce: plan.Nonce, hasDatasets: len(data.Binds) > 0}
	c := m.newContainer(procs, plan.Dir, s.Network)
	c.data, c.datasets = data, s.Mounts()
	if procs.hasDatasets {
		c.starts = m.cfg.DataStarts
	}
	return c, nil
}

func (m *Manager) newContainer(p *processes, dir Dir, network task.Network) *container {
	life := NewLifetime(m.cfg.Life)
	p.dirName = filepath.Base(dir.Path)
	pause := &pause{}
	life.Go(func() {
		<-life.Done()
		pause.interrupt(context.Cause(life))
		// Wait until a paused container has been thawed, so that an agent that shuts down leaves no container frozen.
		_ = pause.await(context.Background())
		p.backend.Close()
	})
	lease := &lease{procs: p, fence: m.cfg.Fence}
	link := newLink(life, p, lease, dir.Path)
	limits := &allowance{procs: p}
	helper := &helperLink{life: life, procs: p, limits: limits, dirs: m.cfg.Dirs, dir: dir.Path, ended: link.done, pause: pause,
		unthrottler: newUnthrottler(func() { cgroup.RenewCPUQuota(p.cgroup) }), changed: make(chan struct{})}
	hosts := &hostFilter{wanted: network == task.NetworkHosts, service: m.cfg.Hosts, procs: p, life: life}
	stopped := make(chan struct{})
	judge := &exitJudge{backend: p.backend, procs: p, lease: lease, link: link, stopped: stopped, ended: make(chan struct{})}
	return &container{backend: p.backend, procs: p, limits: limits, lease: lease, link: link, helper: helper, pause: pause, dir: dir,
		weight: &weight{procs: p, node: &m.boosts}, starts: m.cfg.Starts, startFailed: m.cfg.StartFailed, life: life, log: m.cfg.Log,
		HostFilter: hosts, hosts: hosts, judge: judge, stopped: stopped, startDone: make(chan struct{})}
}

// Adopt takes over an attempt's container from an earlier process of the agent. It implements runtime.Runtime.Adopt.
func (m *Manager) Adopt(ctx context.Context, a runtime.Adoption) (runtime.Container, error) {
	c, err := m.find(ctx, a)
	if err == nil {
		if err = c.resumeAdopted(ctx, initwire.Position{Stdout: a.Stdout, Stderr: a.Stderr}); err != nil {
			c.life.End(err)
			// The periodic cleanup, Reap, spares a warm container while the Manager tracks it as in use. So if this was
			// a warm container, stop tracking it. Reap can still learn the container's attempt from the Record on disk.
			c.warm.untrack()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("adopt container %s: %w", Name(a.AttemptID, a.Spec.Network), err)
	}
	c.hosts.serve(c.dir)
	return c, nil
}

// find reads the Record that the agent has stored on disk for the attempt's container, and checks that the container
// still exists.
func (m *Manager) find(ctx context.Context, a runtime.Adoption) (*container, error) {
	dir, rec, err := m.cfg.Dirs.find(a.AttemptID)
	damaged := errors.Is(err, errDamaged)
	if damaged {
		m.cfg.Log.Error("the record of a container is damaged", "task", a.AttemptID.Task, "attempt", a.AttemptID.Attempt, "file", dir.record, "err", err)
	}
	if damaged || errors.Is(err, fs.ErrNotExist) {
		if err := m.removeUnrecorded(ctx, a.AttemptID); err != nil {
			return nil, fmt.Errorf("remove it, as it has no usable record: %w", err)
		}
		return nil, runtime.ErrGone
	}
	if err != nil {
		return nil, fmt.Errorf("read its record: %w", err)
	}
	backend, builtAs, err := m.cfg.Driver.Find(ctx, rec)
	if err == nil && builtAs != a.AttemptID && !isWarmAttemptID(builtAs) {
		backend.Close()
		err = runtime.ErrGone
	}
	if errors.Is(err, runtime.ErrGone) {
		err = errors.Join(err, dir.Remove())
	}
	if err != nil {
		return nil, err
	}
	c := m.newContainer(&processes{backend: backend, nonce: rec.Nonce, cgroup: rec.Cgroup, cpuBefore: rec.CPU,
		startWeight: rec.StartWeight, oldInit: !rec.LongPauses, dataMounts: rec.DataMounts,
		hasDatasets: rec.HasDatasets, gpus: rec.GPUs}, dir, a.Spec.Network)
	c.assign(runtime.StartRequest{AttemptID: a.AttemptID, Owner: a.Owner, Spec: a.Spec, Output: a.Output, Deadline: a.Deadline}, nil)
	c.hosts.restore(rec.Hosts)
	c.stopSignal = stopSignal(a.Spec, backend.Record().StopSignal)
	// A warm container was built with a placeholder attempt ID. Remember which real attempt it now runs.
	if isWarmAttemptID(builtAs) {
		c.warm = &warmState{attemptID: builtAs, attempts: &m.warmAttempts}
		m.warmAttempts.bind(builtAs, a.AttemptID)
	}
	c.mu.phase = running
	close(c.startDone)
	return c, nil
}

// removeUnrecorded removes every container that might be running attempt t. It is called when the Record file that
// names t's container is missing or damaged. It removes:
//
//   - the containers that were built for t
//   - each warm container from before the agent's restart, unless the Record of another attempt names it
//
// The removal can't wait for the periodic cleanup (Reap). The task's next attempt may start as soon as the agent
// reports that t has ended, and two attempts of a task must not run at the same time.
func (m *Manager) removeUnrecorded(ctx context.Context, t task.AttemptID) error {
	found, _, err := m.cfg.Driver.List(ctx)
	if err == nil {
		_, _, err = m.RemoveUnclaimed(ctx, found, func(other task.AttemptID) bool { return other != t }, false)
	}
	return err
}

// Name returns the name of an attempt's container. The name is deterministic, so that the container can be found even
// if the response to the create call was lost.
//
// With task.NetworkEgress, the name contains a hash instead of the task ID, to hide the ID from other tasks. Docker's
// DNS server tells any container the names of the others on its network (see Network.ResolveIP in Docker's libnetwork).
func Name(t task.AttemptID, on task.Network) string {
	name := fmt.Sprintf("%s-%d", t.Task, t.Attempt)
	// Warm containers and other containers without a task have attempt number 0 and a made-up task ID, which needs no
	// hiding.
	if on == task.NetworkEgress && t.Attempt != 0 {
		sum := sha256.Sum256([]byte(name))
		name = hex.EncodeToString(sum[:16])
	}
	return "ecs-" + name
}

// ShortID shortens the ID of a Docker container to 12 characters, as the docker command does. An ID that contains dots
// belongs to a container that was started without Docker, and is returned unchanged.
func ShortID(id string) string {
	if strings.Contains(id, ".") {
		return id
	}
	return id[:min(12, len(id))]
}
