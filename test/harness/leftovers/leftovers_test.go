package leftovers

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"ecs/internal/cgroup"
)

// plant runs in namespaces of its own, which take everything but the files with them. It stands for an agent.
const plant = `set -e
ip link add ours type bridge; ip addr add 10.0.0.1/16 dev ours; ip link add theirs type bridge
ip link add vethecs0b000001 master theirs type veth
echo; read _
ip link add vethecs0a008001 master ours type veth
ip link add vethecs0a008002 type veth
ip addr add 10.0.128.3/16 dev ours
ip neigh add 10.0.128.4 lladdr 02:42:0a:00:80:04 dev ours
ip neigh add 10.0.128.5 lladdr 02:42:0a:00:80:05 dev ours nud stale
bridge fdb add 02:42:0a:00:80:06 dev ours self
mkdir -p "$0/ecs-direct@c@n/t1.1.1.7"; mount -t tmpfs none "$0/ecs-direct@c@n/t1.1.1.7"
exec 7</proc/$PPID/ns/net
exec 8<&0; cat <&8 &
echo; exec cat`

func TestEveryKindOfLeftoverIsFound(t *testing.T) {
	if _, err := exec.LookPath("ip"); err != nil || os.Geteuid() != 0 {
		t.Skip("making links needs root and the program ip")
	}
	dir := t.TempDir()
	agent := exec.Command("sh", "-c", plant, dir)
	agent.SysProcAttr, agent.Stderr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS}, t.Output()
	in, _ := agent.StdinPipe()
	out, _ := agent.StdoutPipe()
	if err := agent.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { in.Close(); _ = agent.Wait() }()
	m := &Machine{Cluster: "c", Namespace: fmt.Sprintf("/proc/%d/ns/net", agent.Process.Pid), CgroupParent: fmt.Sprint("ecs-leftovers-", os.Getpid()),
		DataDirs: dir, engineDir: dir, bridges: []string{"ours"}}
	find := func() []string {
		if _, err := out.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		found, err := m.Find([]int{agent.Process.Pid}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	if found := find(); len(found) > 0 {
		t.Errorf("on a clean machine: got %q, want nothing", found)
	}

	group := cgroup.At("/" + m.CgroupParent + "/t1.1.1.7")
	if err := os.MkdirAll(group, 0o755); err != nil {
		t.Fatal(err)
	}
	defer os.Remove(filepath.Dir(group))
	defer os.Remove(group)
	fmt.Fprintln(in)
	found := find()
	want := []string{"link vethecs0a008001", "link vethecs0a008002", "address 10.0.128.3", "neighbour 10.0.128.4", "forwarding entry 02:42:0a:00:80:06",
		"file " + dir, "mount of t1.1.1.7", "namespace net:", "process ", "cgroup " + group}
	for _, beginning := range want {
		if !slices.ContainsFunc(found, func(text string) bool { return strings.HasPrefix(text, beginning) }) {
			t.Errorf("%q was not found", beginning)
		}
	}
	if len(found) != len(want) {
		t.Errorf("got %q, want %d leftovers", found, len(want))
	}
}

func TestOnlyWhatStaysIsLeft(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	looks := 0
	left, err := Lasting(ctx, func() ([]string, error) {
		if looks++; looks == 2 {
			cancel()
		}
		return []string{"stays", fmt.Sprint("passes ", looks)}, nil
	})
	if err != nil || !slices.Equal(left, []string{"stays"}) {
		t.Errorf("got %q, %v; want only what stays", left, err)
	}
}
