package docker

import (
	"os"
	"slices"
	"testing"

	"github.com/docker/docker/api/types/system"

	"ecs/internal/task"
)

func TestLimitsAreNeverLeftOpen(t *testing.T) {
	two := system.Info{NCPU: 2}
	l := Limits(task.Shape{}, two)
	if l.Memory != task.DefaultMemory || l.MemorySwap != l.Memory || l.NanoCPUs != 1e9 || l.CPUShares != 256 ||
		l.PidsLimit == nil || *l.PidsLimit != task.DefaultPids+16 {
		t.Errorf("of nothing: got %+v, want the defaults", l)
	}
	l = Limits(task.Shape{Resources: task.Resources{MilliCPU: 1, MilliCPULimit: 8000, Memory: 6 << 20, Pids: 1}}, two)
	if l.NanoCPUs != 2e9 {
		t.Errorf("ceiling above the machine: got %d, want what it has", l.NanoCPUs)
	}
	if want := map[bool]int64{true: 256, false: 2}[os.Geteuid() == 0]; l.CPUShares != want {
		t.Errorf("least weight at the start: got %d, want %d", l.CPUShares, want)
	}
	if l := Limits(task.Shape{Resources: task.Resources{MilliCPU: 3000}}, system.Info{NCPU: 4}); l.NanoCPUs != 3e9 || *l.PidsLimit != task.DefaultPids+16 {
		t.Errorf("reservation above the default ceiling: got %+v, want 3 CPUs and %d pids", l, task.DefaultPids+16)
	}
}

// runc starts no container with more (kubernetes/kubernetes issue 99608).
func TestTheWeightOfManyCoresIsOneThatTheKernelAccepts(t *testing.T) {
	if l := Limits(task.Shape{Resources: task.Resources{MilliCPU: 300_000}}, system.Info{NCPU: 360}); l.CPUShares != 262144 || l.NanoCPUs != 300e9 {
		t.Errorf("got %d shares and %d nano-CPUs, want the largest weight and 300 CPUs", l.CPUShares, l.NanoCPUs)
	}
}

func TestAttemptIDsSurviveLabels(t *testing.T) {
	r := &Engine{cluster: "c", node: "n"}
	want := task.AttemptID{Task: "t1", Attempt: 3, Epoch: 1 << 63}
	if got, ok := attemptIDOf(r.labels(want)); !ok || got != want {
		t.Errorf("got %+v, %v; want %+v", got, ok, want)
	}
	for _, broken := range []string{labelTask, labelAttempt, labelEpoch} {
		labels := r.labels(want)
		labels[broken] = ""
		if got, ok := attemptIDOf(labels); ok {
			t.Errorf("without %s: got %+v, want none", broken, got)
		}
	}
}

func TestNameServers(t *testing.T) {
	got := parseResolvConf("# x\nnameserver 169.254.169.254\nsearch a b\nnameserver fe80::1%eth0\nnameserver\nnameserver nonsense\n")
	if len(got) != 2 || got[0].String() != "169.254.169.254" || got[1].String() != "fe80::1%eth0" {
		t.Errorf("got %v, want the two valid addresses, the second with its zone", got)
	}
}

func TestEngineFlags(t *testing.T) {
	args := []string{"dockerd", "--dns", "10.0.0.1", "--dns=10.0.0.2", "--dns-search=x", "--dns"}
	if got := flagValues(args, "dns"); !slices.Equal(got, []string{"10.0.0.1", "10.0.0.2"}) {
		t.Errorf("got %v", got)
	}
	if got := engineArgs(os.Getpid()); got != nil {
		t.Errorf("another program: got %q, want none", got)
	}
}
