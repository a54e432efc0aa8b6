//go:build full

package direct

import (
	"context"

	"ecs/agent/runtime/docker"
)

// SkipDirectProbe makes r skip its check of whether containers can be started without Docker Engine. It copies the
// result from probed, a Runtime that has already run the check. That saves half a second in each test.
func (r *Runtime) SkipDirectProbe(probed *Runtime) {
	r.choice.programIndex.Store(probed.choice.programIndex.Load())
	r.choice.probe.Run(r.life, r.life, func(context.Context) *docker.ProbeResult { return probed.choice.probe.Last() })
	r.choice.probeSucceeded.Store(probed.choice.probeSucceeded.Load())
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
