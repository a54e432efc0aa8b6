//go:build engine || full

package direct_test

import (
	"strings"
	"testing"

	"ecs/internal/task"
	"ecs/test/images"
)

func TestCreatedOutputsBelongToTheProgramsUser(t *testing.T) {
	t.Parallel()
	c := engine(t)
	r := newRuntime(t, c, newCluster(t, c), "n1", false)
	run := func(image string, s task.Spec, outputs ...string) result {
		s.Outputs, s.CreateOutputs = outputs, true
		return runRequest(t, r, requestOf(imageOf(t, c, image), s))
	}
	paths := []string{"/out", "/var/new/deep", "/tmp", "/etc/passwd", "/sent"}
	got := run(images.Busybox, task.Spec{User: "4242:100", Workdir: "/out", Files: []task.File{{Path: "/sent"}},
		Command: append([]string{"stat", "-c", "%A %u:%g"}, paths...)}, paths...)
	if want := "drwxr-xr-x 4242:100\ndrwxr-xr-x 4242:100\ndrwxrwxrwt 0:0\n-rw-r--r-- 0:0\n-rw-r--r-- 4242:100\n"; got.stdout != want {
		t.Errorf("got %+v, want\n%s", got, want)
	}
	got = run(images.Busybox, task.Spec{Command: []string{"true"}}, "/etc/passwd/x")
	if got.err == nil || !strings.Contains(got.err.Error(), `"/etc/passwd/x": not a directory`) {
		t.Errorf("below a file: got %+v, want a failed start that names the path", got)
	}
}
