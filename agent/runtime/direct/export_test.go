//go:build full

package direct

import (
	"context"

	"ecs/agent/runtime/docker"
)

// SkipDirectProbe copies the result of the probe of direct starts from the Runtime tried. That saves half a second in
// each test.
func (r *Runtime) SkipDirectProbe(tried *Runtime) {
	r.choice.index.Store(tried.choice.index.Load())
	r.choice.probe.Run(r.life, r.life, func(context.Context) *docker.ProbeResult { return tried.choice.probe.Last() })
	r.choice.on.Store(tried.choice.on.Load())
}

// RetireReferences retires all reference containers, as happens when the engine stops.
func (r *Runtime) RetireReferences() {
	r.references.mu.Lock()
	defer r.references.mu.Unlock()
	for _, t := range r.references.all {
		t.retired = true
	}
}
