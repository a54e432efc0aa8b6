//go:build full

package direct

import (
	"context"

	"ecs/agent/runtime/docker"
)

// SkipDirectProbe takes the result of another Runtime's probe, which saves half a second in each test.
func (r *Runtime) SkipDirectProbe(tried *Runtime) {
	r.choice.index.Store(tried.choice.index.Load())
	r.choice.probe.Run(r.life, r.life, func(context.Context) *docker.ProbeResult { return tried.choice.probe.Last() })
	r.choice.on.Store(tried.choice.on.Load())
}

// RetireReferences does what the end of the engine does to the reference containers.
func (r *Runtime) RetireReferences() {
	r.references.mu.Lock()
	defer r.references.mu.Unlock()
	for _, t := range r.references.all {
		t.retired = true
	}
}
