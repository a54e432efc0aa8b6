package oci

import (
	"encoding/json"
	"os"
	"path/filepath"
)

// filterAnnotation gives crun a compiled seccomp filter (crun(1), "Extensions to OCI"). The profile stays in the
// configuration for runtimes that don't know the annotation.
const filterAnnotation = "run.oci.seccomp_bpf_data"

// keepFilter lets later containers use the filter that crun has compiled for this one, which has started. That
// is a fifth of the processor time of a short task. Some builds of crun have a cache of their own for it.
func (t *Template) keepFilter(c *Container) {
	t.filterOnce.Do(func() {
		filter, err := os.ReadFile(filepath.Join(c.state(), c.ID(), "seccomp.bpf"))
		if _, noCache := os.Stat(filepath.Join(c.state(), ".cache")); err != nil || len(filter) == 0 || noCache == nil {
			return
		}
		next := *t.config.Load()
		var annotations object
		_ = json.Unmarshal(next.all["annotations"], &annotations)                           // there need not be any
		next.all = next.all.with("annotations", annotations.with(filterAnnotation, filter)) // JSON has bytes in base64
		t.config.Store(&next)
	})
}
