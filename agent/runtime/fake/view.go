package fake

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// view is the engine as seen by one process of an agent.
type view struct {
	e       *Engine
	node    string
	process *process
}

// call simulates one call to the engine, which takes time and may fail. If the simulated agent process has died, the
// call blocks until ctx ends.
func (v view) call(ctx context.Context, takes time.Duration) error {
	err := wait.Sleep(ctx, takes)
	if v.dead() {
		<-ctx.Done()
	}
	if err == nil {
		err = ctx.Err()
	}
	if err != nil {
		return err
	}
	v.e.mu.Lock()
	defer v.e.mu.Unlock()
	return v.e.mu.down
}

func (v view) dead() bool {
	select {
	case <-v.process.dead:
		return true
	default:
		return false
	}
}

func (v view) Probe(ctx context.Context) (runtime.Engine, error) {
	if err := v.call(ctx, 0); err != nil {
		return runtime.Engine{}, err
	}
	return runtime.Engine{Description: "fake engine", Version: "1", APIVersion: "1", MilliCPU: 64_000, Memory: 64 << 30,
		Egress: true, Hosts: true, Headers: true, Exec: true, Setuid: true, Saves: true, GPUs: v.e.offeredGPUs(),
		NoDiskLimit: v.e.NoDiskLimit.Load()}, nil
}

func (v view) Create(ctx context.Context, o runtime.StartRequest) (runtime.Container, error) {
	if err := v.call(ctx, v.e.delays().create); err != nil {
		return nil, fmt.Errorf("create container: %w", err)
	}
	if len(scriptOf(&o.Spec)) == 0 {
		return nil, startFailed("no command specified")
	}
	if err := v.e.checkGPUs(&o); err != nil {
		return nil, err
	}
	key := containerName{o.AttemptID.Task, o.AttemptID.Attempt}
	h := &handle{view: v, container: newContainer(ctx, v, o), checkStart: o.CheckStart, deadline: o.Deadline, tar: o.Tar}
	for {
		v.e.mu.Lock()
		left := v.e.mu.containers[key]
		if left == nil {
			v.e.mu.containers[key] = h.container
			v.e.mu.Unlock()
			return h, nil
		}
		v.e.mu.Unlock()
		if left.node != v.node {
			return nil, fmt.Errorf("create container: one of that name belongs to node %s", left.node)
		}
		if err := v.handle(left).Remove(ctx); err != nil {
			return nil, fmt.Errorf("create container: replace the one that is there: %w", err)
		}
	}
}

func (v view) Adopt(ctx context.Context, a runtime.Adoption) (runtime.Container, error) {
	if err := v.call(ctx, 0); err != nil {
		return nil, fmt.Errorf("adopt container: %w", err)
	}
	c := v.e.find(a.AttemptID)
	if c == nil || c.node != v.node || c.tok != a.AttemptID || !c.begun() {
		return nil, fmt.Errorf("adopt container: %w", runtime.ErrGone)
	}
	c.readoptEnd()
	c.hosts.open(&a.Spec)
	if a.Deadline != nil {
		c.renew(a.Deadline())
	}
	err := errors.Join(c.streams[0].attach(a.Output.Stdout, a.Stdout), c.streams[1].attach(a.Output.Stderr, a.Stderr))
	if err != nil {
		return nil, fmt.Errorf("adopt container: %w", err)
	}
	return v.handle(c), nil
}

func (v view) Reap(ctx context.Context, keep func(task.AttemptID) bool) (int, error) {
	if err := v.call(ctx, 0); err != nil {
		return 0, fmt.Errorf("list containers: %w", err)
	}
	v.e.mu.Lock()
	var unclaimed []*container
	for _, c := range v.e.mu.containers {
		if c.node == v.node && !keep(c.tok) && !c.warmFor(v.process) {
			unclaimed = append(unclaimed, c)
		}
	}
	v.e.mu.Unlock()
	slices.SortFunc(unclaimed, func(a, b *container) int { return compare(a.tok, b.tok) })
	var errs []error
	for _, c := range unclaimed {
		errs = append(errs, v.handle(c).Remove(ctx))
	}
	return len(unclaimed), errors.Join(errs...)
}

func (v view) handle(c *container) *handle { return &handle{view: v, container: c} }
