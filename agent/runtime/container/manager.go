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
	// Build makes a container without starting it. It replaces an earlier one of the same attempt.
	Build(ctx context.Context, p Plan) (Backend, error)
	// Find returns the container of a record, and the attempt ID with which it was built. The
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
	Fence  Fence              // nil: there is no fence
	Hosts  *allowlist.Service // nil: tasks can't have a list of hosts
	// StartFailed receives the error of every container that could not be built or launched.
	StartFailed func(error)
	// Life ends all goroutines of the containers. The containers themselves keep running.
	Life *Lifetime
	Log  *slog.Logger
}

// Manager creates and adopts the containers of one agent, and knows which attempts its warm
// containers were given to. It is safe for concurrent use.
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
		_ = pause.await(context.Background()) // an agent that shuts down leaves no container frozen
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
			c.warm.disown() // Reap still finds the attempt in the record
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
	if isWarmAttemptID(builtAs) { // only the record says which attempt the warm container was bound to
		c.warm = &warmState{attemptID: builtAs, owners: &m.owners}
		m.owners.bind(builtAs, a.AttemptID)
	}
	c.mu.phase = running
	close(c.startDone)
	return c, nil
}

// removeUnrecorded removes every container in which an attempt without a record may run: those that
// were built for it, and the warm containers of an earlier process that no record names. This can't be
// left to Reap, because the next attempt may start as soon as the end of this one is reported.
func (m *Manager) removeUnrecorded(ctx context.Context, t task.AttemptID) error {
	found, _, err := m.cfg.Driver.List(ctx)
	if err == nil {
		_, err = m.RemoveUnclaimed(ctx, found, func(other task.AttemptID) bool { return other != t }, false)
	}
	return err
}

// Name returns the name of an attempt's container. It is the same each time, so that a container
// whose creation was not confirmed is found again. On a network the name hides the task, because
// the engine's name server tells every container the names of its neighbours' addresses
// (moby, libnetwork, Network.ResolveIP).
func Name(t task.AttemptID, on task.Network) string {
	name := fmt.Sprintf("%s-%d", t.Task, t.Attempt)
	if on == task.NetworkEgress && t.Attempt != 0 { // reference containers and warm containers are named after no task
		sum := sha256.Sum256([]byte(name))
		name = hex.EncodeToString(sum[:16])
	}
	return "ecs-" + name
}

// ShortID shortens the id of an engine's container as the docker command does. The id of a
// container that was started directly contains dots, and stays whole.
func ShortID(id string) string {
	if strings.Contains(id, ".") {
		return id
	}
	return id[:min(12, len(id))]
}
