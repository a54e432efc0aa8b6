// Package pressure takes memory, process ids, terminals and disk space back from running tasks without ending them.
//
// An overcommitted task has reserved less than its limit, so the limits of a node's tasks can add up to more than the
// node has. While there are such tasks, a Guard watches the total use of a few resources. When a total gets close to
// its limit, the Guard kills processes of the tasks that are furthest above their reservations.
//
// If memory runs out before the Guard acts, the kernel chooses its victims by the OOM scores that package container has
// set.
//
// The Guard does not watch the disk. Package disk does that, and it uses a Task to kill a sandbox's writing processes
// or to block its writes.
package pressure

import (
	"context"
	"log/slog"
	"sync"

	"github.com/armon/go-metrics"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

// Guard keeps overbooked tasks from exhausting a node. Its methods are safe for concurrent use.
type Guard struct {
	watches   []*watch
	terminals *terminalWatch
	metrics   *metrics.Metrics
}

// New returns the Guard of a node with that capacity.
func New(capacity task.Capacity, m *metrics.Metrics) *Guard {
	return &Guard{metrics: m, watches: []*watch{newWatch(memory, capacity.Memory), newWatch(pids, capacity.Pids)},
		terminals: &terminalWatch{wake: make(chan struct{}, 1), strikes: map[*Task]int{}}}
}

// Run guards the node until ctx ends.
func (g *Guard) Run(ctx context.Context) {
	var running sync.WaitGroup
	for _, w := range g.watches {
		running.Go(func() { w.run(ctx) })
	}
	g.terminals.run(ctx)
	running.Wait()
}

// Add counts a running container until Remove, whether its task is overbooked or not. It returns nil if the
// container's processes are out of reach.
func (g *Guard) Add(c runtime.Container, owner string, spec *task.Spec, log *slog.Logger) *Task {
	local, ok := c.(runtime.Local)
	if !ok || local.Tenant().Cgroup() == "" {
		return nil
	}
	tenant := local.Tenant()
	t := &Task{container: tenant, cgroup: tenant.Cgroup(), owner: owner, spec: spec, log: log, metrics: g.metrics}
	for _, w := range g.watches {
		w.add(t)
	}
	g.terminals.add(t)
	return t
}

// Remove forgets a task that Add has returned.
func (g *Guard) Remove(t *Task) {
	g.terminals.remove(t)
	for _, w := range g.watches {
		w.remove(t)
	}
}

// Task is a running task. Its methods are safe for concurrent use.
type Task struct {
	container runtime.Tenant
	cgroup    string
	owner     string
	spec      *task.Spec
	log       *slog.Logger
	metrics   *metrics.Metrics
}

// inGVisor reports whether the host sees only gVisor's processes, none of which the task can do without.
func (t *Task) inGVisor() bool { return t.spec.Isolation == task.IsolationGVisor }

// announce tells the task's owner and the operator what is about to be done, for lack of which resource.
func (t *Task) announce(resource, why string) {
	if err := t.container.Tell(why); err != nil {
		t.log.Warn("could not tell a task why it loses processes", "err", err)
	}
	t.log.Warn("taking a resource back from a task", "resource", resource, "why", why)
	t.metrics.IncrCounterWithLabels([]string{"agent", "shortages"}, 1, []metrics.Label{{Name: "resource", Value: resource}})
}
