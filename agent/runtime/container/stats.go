package container

import (
	"context"
	"slices"

	"ecs/agent/runtime"
	"ecs/internal/cgroup"
)

// Stats implements runtime.Container.
func (c *container) Stats(ctx context.Context) runtime.Stats {
	p := c.procs
	return runtime.Stats{ID: p.id(), CPU: p.usage().CPU, Memory: cgroup.Memory(p.cgroup), PID: p.mainPID(ctx)}
}

// mainPID returns the container's first process on the host, or 0. It asks the backend only if
// the cgroup can't tell, because a busy engine answers slowly. In gVisor both the sandbox and its
// file server are PID 1 of a namespace.
func (p *processes) mainPID(ctx context.Context) int {
	if p.inGVisor() || p.cgroup == "" {
		state, _ := p.backend.State(ctx) // after an error it has no PID
		return state.PID
	}
	pids, _ := cgroup.Pids(p.cgroup) // after an error there are none
	if i := slices.IndexFunc(pids, isPID1); i >= 0 {
		return pids[i]
	}
	return 0
}
