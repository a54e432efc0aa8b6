//go:build full

package direct

import (
	"context"

	"ecs/agent/runtime/docker"
)

// SkipDirectProbe spares r the probe that tests whether direct starts work. It copies the result from tried, a Runtime
// that has already run the probe. That saves half a second in each test.
func (r *Runtime) SkipDirectProbe(tried *Runtime) {
	r.choice.index.Store(tried.choice.index.Load())
	r.choice.probe.Run(r.life, r.life, func(context.Context) *docker.ProbeResult { return tried.choice.probe.Last() })
	r.choice.on.Store(tried.choice.on.Load())
}

// RetireReferences marks all reference containers as unusable for new containers, as happens when the engine stops.
func (r *Runtime) RetireReferences() {
	r.references.mu.Lock()
	defer r.references.mu.Unlock()
	for _, t := range r.references.all {
		t.retired = true
	}
}
