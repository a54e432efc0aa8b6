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
	"regexp"
	"strings"

	"ecs/agent/runtime"
	"ecs/agent/runtime/allowlist"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/cgroup"
	"ecs/internal/task"
)

// Driver makes, finds and removes the containers of one agent.
type Driver interface {
	// Build makes a container without starting it. The new container replaces an earlier container of the same attempt.
	Build(ctx context.Context, p Plan) (Backend, error)
	// Find returns the container that a record describes, and the attempt ID with which the container was built. The
	// error is runtime.ErrGone if this agent has no such container.
	Find(ctx context.Context, r Record) (Backend, task.AttemptID, error)
	// List returns this agent's containers and its reference containers.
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
	Fence  Fence              // Fence is nil if the node has no fence.
	Hosts  *allowlist.Service // Hosts is nil if tasks can't have an allowlist of hosts.
	// StartFailed receives the error of every container that could not be built or launched.
	StartFailed func(error)
	// When Life ends, all goroutines that serve the containers end. The containers themselves keep running.
	Life *Lifetime
	Log  *slog.Logger
}

// Manager creates and adopts the containers of one agent. It also tracks the attempt to which each warm container was
// bound. It is safe for concurrent use.
type Manager struct {
	cfg    Config
	owners warmOwners
	boosts boosts
}

// NewManager makes a Manager without any I/O.
func NewManager(cfg Config) *Manager { return &Manager{cfg: cfg} }

// fullID matches a complete image id. The engine also accepts any unique prefix, even a
// single digit, which could select another task's image.
var fullID = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// Create does what runtime.Runtime.Create describes.
func (m *Manager) Create(ctx context.Context, o runtime.StartRequest) (runtime.Container, error) {
	if !fullID.MatchString(o.Image.ID) {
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
	c, err := m.build(ctx, o.AttemptID, shape)
	if err != nil {
		return nil, err
	}
	c.assign(o, request)
	return c, nil
}

// build makes a container and its directory.
func (m *Manager) build(ctx context.Context, t task.AttemptID, s task.Shape) (*container, error) {
	plan, err := m.cfg.Dirs.Plan(t, s)
	if err != nil {
		return nil, fmt.Errorf("create container: %w", err)
	}
	backend, err := m.cfg.Driver.Build(ctx, plan)
	if err != nil {
		m.cfg.StartFailed(err)
		return nil, errors.Join(fmt.Errorf("create container %s: %w", Name(t, s.Network), err), plan.Dir.Remove())
	}
	return m.newContainer(&processes{backend: backend, nonce: plan.Nonce}, plan.Dir, s.Network), nil
}

func (m *Manager) newContainer(p *processes, dir Dir, network task.Network) *container {
	life := NewLifetime(m.cfg.Life)
	p.dirName = filepath.Base(dir.Path)
	pause := &pause{}
	life.Go(func() {
		<-life.Done()
		pause.interrupt(context.Cause(life))
		// Wait for the thaw, so that an agent that shuts down leaves no container frozen.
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

// Adopt does what runtime.Runtime.Adopt describes.
func (m *Manager) Adopt(ctx context.Context, a runtime.Adoption) (runtime.Container, error) {
	c, err := m.find(ctx, a)
	if err == nil {
		if err = c.resumeAdopted(ctx, initwire.Position{Stdout: a.Stdout, Stderr: a.Stderr}); err != nil {
			c.life.End(err)
			// Reap can still find the container's attempt, because the record names it.
			c.warm.disown()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("adopt container %s: %w", Name(a.AttemptID, a.Spec.Network), err)
	}
	c.hosts.serve(c.dir)
	return c, nil
}

// find looks up the attempt's record and checks that its container exists.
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
	c := m.newContainer(&processes{backend: backend, nonce: rec.Nonce, cgroup: rec.Cgroup, cpuBefore: rec.CPU, startWeight: rec.StartWeight,
		earlyInit: !rec.LongPauses}, dir, a.Spec.Network)
	c.assign(runtime.StartRequest{AttemptID: a.AttemptID, Owner: a.Owner, Spec: a.Spec, Output: a.Output, Deadline: a.Deadline}, nil)
	c.hosts.restore(rec.Hosts)
	c.stopSignal = stopSignal(a.Spec, backend.Record().StopSignal)
	// The container was built as a warm container, so only its record says which attempt it was bound to.
	if isWarmAttemptID(builtAs) {
		c.warm = &warmState{attemptID: builtAs, owners: &m.owners}
		m.owners.bind(builtAs, a.AttemptID)
	}
	c.mu.phase = running
	close(c.startDone)
	return c, nil
}

// removeUnrecorded removes every container that might run attempt t, which has no usable record. These are the
// containers that were built for t, and an earlier process's warm containers that no record names. The removal can't be
// left to Reap, because the task's next attempt may start as soon as the end of t is reported.
func (m *Manager) removeUnrecorded(ctx context.Context, t task.AttemptID) error {
	found, _, err := m.cfg.Driver.List(ctx)
	if err == nil {
		_, err = m.RemoveUnclaimed(ctx, found, func(other task.AttemptID) bool { return other != t }, false)
	}
	return err
}

// Name returns the name of an attempt's container. The name is deterministic, so that a container can be found even if
// its creation was never confirmed.
//
// With task.NetworkEgress, the name contains a hash instead of the task ID. The reason is that the engine's DNS server
// lets every container look up its neighbours' names by their addresses (moby, libnetwork, Network.ResolveIP).
func Name(t task.AttemptID, on task.Network) string {
	name := fmt.Sprintf("%s-%d", t.Task, t.Attempt)
	// Attempt 0 marks a reference container or a warm container, whose name contains no real task ID to hide.
	if on == task.NetworkEgress && t.Attempt != 0 {
		sum := sha256.Sum256([]byte(name))
		name = hex.EncodeToString(sum[:16])
	}
	return "ecs-" + name
}

// ShortID shortens the ID of an engine's container as the docker command does. The ID of a directly started container
// contains dots and is returned unchanged.
func ShortID(id string) string {
	if strings.Contains(id, ".") {
		return id
	}
	return id[:min(12, len(id))]
}
