//go:build full

package docker

// SkipDirectProbe takes the result of another Runtime's trial, which saves half a second in each test.
func (r *Runtime) SkipDirectProbe(tried *Runtime) {
	r.direct.program.Store(tried.direct.program.Load())
	r.direct.probe.last.Store(tried.direct.probe.last.Load())
	r.direct.on.Store(tried.direct.on.Load())
}
