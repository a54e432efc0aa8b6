//go:build engine || full

package direct_test

import (
	"testing"

	"ecs/internal/task"
	"ecs/test/images"
)

// Tini needs the variable to say nothing on stderr when it is not PID 1. Other programs
// don't get it.
func TestTiniIsToldThatItIsNotPidOne(t *testing.T) {
	t.Parallel()
	c := engine(t)
	r := newRuntime(t, c, newCluster(t, c), "n1", false)
	script := []byte("#!/bin/sh\necho ${TINI_SUBREAPER-unset} $*\n")
	for path, want := range map[string]string{"/usr/bin/tini": "1 -- true\n", "/usr/bin/other": "unset -- true\n"} {
		res := runRequest(t, r, requestOf(imageOf(t, c, images.Busybox), task.Spec{Entrypoint: []string{path, "--"}, Command: []string{"true"},
			Files: []task.File{{Path: path, Mode: 0o755, Content: script}}}))
		if res.stdout != want {
			t.Errorf("%s: got %q %q %v, want %q", path, res.stdout, res.stderr, res.err, want)
		}
	}
}
