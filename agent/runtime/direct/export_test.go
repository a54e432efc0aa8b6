//go:build full

package direct

import (
	"context"

	"ecs/agent/runtime/docker"
)

// SkipDirectProbe makes r skip its check of whether containers can be started without Docker Engine. It copies the
// result from tried, a Runtime that has already run the check. That saves half a second in each test.
func (r *Runtime) SkipDirectProbe(tried *Runtime) {
	r.choice.index.Store(tried.choice.index.Load())
	r.choice.probe.Run(r.life, r.life, func(context.Context) *docker.ProbeResult { return tried.choice.probe.Last() })
	r.choice.on.Store(tried.choice.on.Load())
}

// RetireReferences stops the runtime from using its current reference containers, as happens when Docker Engine stops.
// A reference container is an idle Docker container whose configuration the runtime copies to start new containers
// without Docker.
func (r *Runtime) RetireReferences() {
	r.references.mu.Lock()
	defer r.references.mu.Unlock()
	for _, t := range r.references.all {
		t.retired = true
	}
}
