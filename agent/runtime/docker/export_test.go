//go:build full

package docker

// SkipDirectTrial takes the result of another Runtime's trial, which saves half a second in each test.
func (r *Runtime) SkipDirectTrial(tried *Runtime) {
	r.direct.program.Store(tried.direct.program.Load())
	r.direct.trial.last.Store(tried.direct.trial.last.Load())
	r.direct.on.Store(tried.direct.on.Load())
}
