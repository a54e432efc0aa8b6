// Package pressure takes memory, process ids, terminals and disk space back from running tasks. It does so by killing
// some of a task's processes or by blocking its writes, instead of ending the whole task.
//
// A task's reservation is the amount of a resource that the node sets aside for it. A task is overcommitted if its
// limit is higher than its reservation. The limits of a node's tasks can then add up to more than the node has. While a
// node runs overcommitted tasks, a Guard watches the total use of memory and process ids. When one of them is about to
// run out, the Guard kills processes of the tasks that are furthest above their reservations. Terminals have no
// reservations, so the Guard takes them back from the owner who has the most.
//
// If memory runs out before the Guard acts, the kernel kills processes. It chooses them by the out-of-memory scores
// that package container has set.
//
// The Guard does not watch the disk. Package disk does that, and calls the methods of Task to kill the processes that
// write to the disk or to block a sandbox's writes.
package pressure

import (
	"context"
	"log/slog"
	"sync"

	"github.com/armon/go-metrics"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

// Guard prevents a node from running out of resources when tasks use more than they have reserved. Its methods are safe
// for concurrent use.
type Guard struct {
	watches   []*watch
	terminals *terminalWatch
	metrics   *metrics.Metrics
}

// New returns a Guard for a node that has the given capacity.
func New(capacity task.Capacity, m *metrics.Metrics) *Guard {
	return &Guard{metrics: m, watches: []*watch{newWatch(memory, capacity.Memory), newWatch(pids, capacity.Pids)},
		terminals: &terminalWatch{wake: make(chan struct{}, 1), strikes: map[*Task]int{}}}
}

// Run keeps the node from running out of memory, process ids and terminals, until ctx ends.
func (g *Guard) Run(ctx context.Context) {
	var running sync.WaitGroup
	for _, w := range g.watches {
		running.Go(func() { w.run(ctx) })
	}
	g.terminals.run(ctx)
	running.Wait()
}

// Add makes the Guard watch a running container until Remove is called. The Guard needs the total resource use of all
// tasks, so it also watches tasks that cannot exceed their reservations. Add returns nil if the container has no cgroup
// on this machine, because the Guard then cannot find the container's processes.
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

// Remove stops watching a task that Add has returned.
func (g *Guard) Remove(t *Task) {
	g.terminals.remove(t)
	for _, w := range g.watches {
		w.remove(t)
	}
}

// Task is a running task that the Guard watches. Its methods are safe for concurrent use.
type Task struct {
	container runtime.Tenant
	cgroup    string
	owner     string
	spec      *task.Spec
	log       *slog.Logger
	metrics   *metrics.Metrics
}

// inGVisor reports whether the task runs in gVisor. The host then sees only gVisor's own processes, and killing any of
// them would end the whole task.
func (t *Task) inGVisor() bool { return t.spec.Isolation == task.IsolationGVisor }

// announce is called before processes of the task are killed because the node is short of the named resource. The
// argument why is the explanation that the task's owner gets to see. For the operator, announce writes a log entry and
// increments a metric.
func (t *Task) announce(resource, why string) {
	if err := t.container.Warn(why); err != nil {
		t.log.Warn("could not tell a task why it loses processes", "err", err)
	}
	t.log.Warn("taking a resource back from a task", "resource", resource, "why", why)
	t.metrics.IncrCounterWithLabels([]string{"agent", "shortages"}, 1, []metrics.Label{{Name: "resource", Value: resource}})
}
