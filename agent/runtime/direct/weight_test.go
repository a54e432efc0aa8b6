//go:build full

package direct_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container"
	"ecs/internal/cgroup"
	"ecs/internal/task"
	"ecs/test/images"
)

func TestOnlyTheProgramHasATinyCPUWeight(t *testing.T) {
	t.Parallel()
	c := rootEngine(t)
	cluster := newCluster(t, c)
	r := directRuntime(t, c, cluster, false)
	o := requestOf(imageOf(t, c, images.Busybox), task.Spec{Command: []string{"sleep", "600"}, Resources: task.Resources{MilliCPU: 1}})
	weight := func() int {
		group := "/ecs/" + filepath.Base(directDirs(t, c, cluster, container.DirPrefix(o.AttemptID))[0])
		v1, _ := os.ReadFile(cgroup.Root + "/cpu" + group + "/cpu.shares")
		v2, _ := os.ReadFile(cgroup.Root + group + "/cpu.weight")
		n, _ := strconv.Atoi(string(bytes.TrimSpace(append(v1, v2...))))
		return n
	}
	starting := 0
	o.CheckStart = func() error { starting = weight(); return nil }
	o.Output = runtime.Sink{Stdout: &strings.Builder{}, Stderr: &strings.Builder{}}
	made, err := r.Create(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	defer made.Remove(t.Context())
	if err := made.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	running := weight()
	if err := made.Kill(t.Context()); err != nil {
		t.Fatal(err)
	}
	if ending := weight(); starting < 10 || running > 2 || ending < 100 {
		t.Errorf("got the weights %d, %d and %d, want the kernel's least only for the second", starting, running, ending)
	}
}
