//go:build engine || full

package direct_test

import (
	"errors"
	"strings"
	"testing"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/test/images"
)

func TestProgramHasTheLimitsThatItsTaskAskedFor(t *testing.T) {
	t.Parallel()
	c := engine(t)
	r := newRuntime(t, c, newCluster(t, c), "n1", false)
	const shm = "df -k /dev/shm | awk 'NR==2 {print $2}'"
	for _, tt := range []struct {
		name, script, want string
		spec               task.Spec
	}{
		{"shared memory follows memory", shm, "262144\n", task.Spec{}},
		{"more memory", "dd if=/dev/zero of=/dev/shm/x bs=1M count=100 2>/dev/null && " + shm, "524288\n", task.Spec{Resources: task.Resources{Memory: 512 << 20}}},
		{"its own shared memory", shm, "8192\n", task.Spec{Resources: task.Resources{Shm: 8 << 20}}},
		{"no core dumps", "ulimit -c; ulimit -Hc", "0\n0\n", task.Spec{}},
		{"core dumps", "ulimit -c; ulimit -Hc", "unlimited\nunlimited\n", task.Spec{Ulimits: []task.Ulimit{{Name: "core", Soft: -1, Hard: -1}}}},
		{"few files, for a user", "ulimit -n; ulimit -Hn", "20\n30\n", task.Spec{User: "nobody", Ulimits: []task.Ulimit{{Name: "nofile", Soft: 20, Hard: 30}}}},
		{"few files, with a terminal", "ulimit -n", "10\r\n", task.Spec{TTY: true, Ulimits: []task.Ulimit{{Name: "nofile", Soft: 10, Hard: 10}}}},
		{"the rest", "ulimit -t; ulimit -f; ulimit -s; ulimit -u; ulimit -d", "5\n2\n1024\n1000\n102400\n", task.Spec{Ulimits: []task.Ulimit{
			{Name: "cpu", Soft: 5, Hard: 6}, {Name: "data", Soft: 100 << 20, Hard: -1}, {Name: "fsize", Soft: 1024, Hard: 1024},
			{Name: "nproc", Soft: 1000, Hard: 1000}, {Name: "stack", Soft: 1 << 20, Hard: 1 << 20}}}},
	} {
		tt.spec.Command = []string{"sh", "-c", tt.script}
		if res := runRequest(t, r, requestOf(imageOf(t, c, images.Busybox), tt.spec)); res.stdout != tt.want {
			t.Errorf("%s: got %q %q %v, want %q", tt.name, res.stdout, res.stderr, res.err, tt.want)
		}
	}
}

// An engine that may raise its own limits does so for the task. Any other refuses, as does
// the kernel for what only init sets.
func TestLimitsAboveTheEnginesOwn(t *testing.T) {
	t.Parallel()
	c := engine(t)
	r := newRuntime(t, c, newCluster(t, c), "n1", false)
	for _, tt := range []struct{ name, script string }{{"memlock", "ulimit -l"}, {"nproc", "ulimit -u"}} {
		res := runRequest(t, r, requestOf(imageOf(t, c, images.Busybox), task.Spec{Command: []string{"sh", "-c", tt.script},
			Ulimits: []task.Ulimit{{Name: tt.name, Soft: -1, Hard: -1}}}))
		var f *runtime.Failure
		refused := errors.As(res.err, &f) && f.Outcome == task.StartFailed && strings.Contains(f.Reason, "the ulimit "+tt.name+" is higher than")
		if !refused && (res.err != nil || res.stdout != "unlimited\n") {
			t.Errorf("%s: got %q, %v, want no limit, or start_failed with the limit's name", tt.name, res.stdout, res.err)
		}
	}
}
