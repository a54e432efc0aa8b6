//go:build full

package system

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// smallDisk is a machine with a Docker Engine of its own, whose disk has 2 GiB.
type smallDisk struct {
	dir string // the disk
	env []string
}

// newSmallDisk mounts a file as the disk, and starts an engine and a cluster with one agent on
// it. They have a network namespace of their own.
func newSmallDisk(t *testing.T) *smallDisk {
	t.Helper()
	harness.Prepare(t)
	top, err := os.MkdirTemp("", "ecsd") // short, for the engine's sockets
	if err != nil {
		t.Fatal(err)
	}
	m := &smallDisk{dir: filepath.Join(top, "m"), env: os.Environ()}
	t.Cleanup(func() {
		if err := os.RemoveAll(top); err != nil {
			t.Error(err)
		}
	})
	image := filepath.Join(top, "disk")
	for _, err := range []error{os.Mkdir(m.dir, 0o700), os.WriteFile(image, nil, 0o600), os.Truncate(image, 2<<30)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	m.must(t, "mkfs.ext4", "-q", image)
	m.must(t, "mount", "-o", "loop", image, m.dir)
	t.Cleanup(func() { m.must(t, "umount", m.dir) })
	engine := filepath.Join(m.dir, "e")
	t.Cleanup(func() { m.must(t, "../../test/scripts/setup/current-engine.sh", "down", engine) })
	m.must(t, "../../test/scripts/setup/current-engine.sh", "up", engine, "--installed")
	m.must(t, "sh", "-c", "docker save "+harness.Busybox+" | "+engine+"/enter docker load")

	t.Cleanup(func() { m.must(t, engine+"/enter", harness.Binaries+"/ecsctl", "dev", "down", "--dir", m.dir+"/dev") })
	c := cluster{new(harness.Cluster)}
	up := m.must(t, engine+"/enter", harness.Binaries+"/ecsctl", "dev", "up", "--json", "--dir", m.dir+"/dev", "--controls", "1", "--agents", "1", "--zones", "a",
		"--runtime", harness.Runtime("docker"), "--warm-count", "0", "--object-store", "none")
	if err := json.Unmarshal(up, &c); err != nil {
		t.Fatalf("dev up answered %s: %v", up, err)
	}
	m.env = c.Env()
	return m
}

func (m *smallDisk) must(t *testing.T, command ...string) []byte {
	t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	var said bytes.Buffer
	cmd.Env, cmd.Stderr = m.env, &said
	out, err := cmd.Output()
	if err != nil {
		t.Errorf("%s: %v\n%s%s", strings.Join(command, " "), err, out, said.String())
	}
	return out
}

// run returns a command that runs a task.
func (m *smallDisk) run(args ...string) *exec.Cmd {
	cmd := exec.Command(m.dir+"/e/enter", append([]string{harness.Binaries + "/ecsctl", "run"}, args...)...)
	cmd.Env = m.env
	return cmd
}

// TestWhoFillsTheDiskIsKilled fills a disk on which another task has its output.
func TestWhoFillsTheDiskIsKilled(t *testing.T) {
	t.Parallel()
	m := newSmallDisk(t)
	if t.Failed() {
		return
	}
	neighbour := m.run("-i", harness.Busybox, "cat")
	input, typed := io.Pipe()
	var kept bytes.Buffer
	neighbour.Stdin, neighbour.Stdout = input, &kept
	if err := neighbour.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(typed, "before\n"); err != nil {
		t.Fatal(err)
	}
	// They write in pieces, and go on when there is no space, so they end only when they are killed.
	for _, tt := range []struct {
		args []string
		want string
	}{
		{[]string{harness.Busybox, "sh", "-c", "while :; do dd if=/dev/zero bs=1M count=8 2>/dev/null; usleep 20000; done >/fill"}, "the disk of its node was nearly full, and it had written most"},
		{[]string{harness.Busybox, "sh", "-c", "exec >/fill; rm /fill; while :; do dd if=/dev/zero bs=1M count=8 2>/dev/null; usleep 20000; done"}, "the disk of its node was nearly full, and it had written most"},
		{[]string{"--disk", "100MiB", harness.Busybox, "sh", "-c", "dd if=/dev/zero of=/fill bs=1M count=200; exec sleep 1h"}, "resources.disk allows 100MiB"},
	} {
		said, _ := m.run(tt.args...).CombinedOutput()
		if !strings.Contains(string(said), "out of disk: ") || !strings.Contains(string(said), tt.want) {
			t.Errorf("%v: got %q, want it killed because %s", tt.args, said, tt.want)
		}
	}
	m.sandboxIsSpared(t)
	if _, err := io.WriteString(typed, "after\n"); err != nil {
		t.Fatal(err)
	}
	typed.Close()
	if err := neighbour.Wait(); err != nil || kept.String() != "before\nafter\n" {
		t.Errorf("the other task: got %q, %v; want all of its output", kept.String(), err)
	}
	if said, err := m.run("--disk", "100MiB", harness.Busybox, "sh", "-c", "dd if=/dev/zero of=/some bs=1M count=50 2>/dev/null; sleep 2; echo fits").Output(); err != nil || string(said) != "fits\n" {
		t.Errorf("within the limit: got %q, %v", said, err)
	}
}

// sandboxIsSpared fills the disk from an idle task.
func (m *smallDisk) sandboxIsSpared(t *testing.T) {
	id, err := m.run("--detach", "--idle", harness.Busybox).Output()
	if err != nil {
		t.Fatal(err)
	}
	sh := func(script string) (string, error) {
		cmd := exec.Command(m.dir+"/e/enter", harness.Binaries+"/ecsctl", "exec", strings.TrimSpace(string(id)), "sh", "-c", script)
		cmd.Env = m.env
		said, err := cmd.CombinedOutput()
		return string(said), err
	}
	const fill = `echo work >/work; fallocate -l $(($(stat -f -c '%a * %S' /) - 70000000)) /most
		while :; do dd if=/dev/zero bs=1M count=1 2>/dev/null; usleep 50000; done >/fill`
	if said, _ := sh(fill); !strings.Contains(said, "the disk of the node is nearly full") {
		t.Errorf("got %q, want the writer killed because of the node's disk", said)
	}
	if said, err := sh("rm /most /fill; cat /work"); err != nil || !strings.HasPrefix(said, "work\n") {
		t.Fatalf("got %q, %v, want the sandbox with its file", said, err)
	}
	harness.Within(t, time.Minute, "the sandbox may write again", func() bool { _, err := sh("head -c 100000 /dev/zero >/more"); return err == nil })
}

func TestASandboxSurvivesItsDiskLimit(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a")
	b := c.openBox(t, api.TaskRequest{Resources: api.Resources{Disk: 8 << 20}})
	b.sh(t, "echo work >/work")
	b.start(t, api.ExecRequest{Command: []string{"tail", "-f", "/dev/null"}})
	const fill = "for i in $(seq 500); do dd if=/dev/zero bs=1M count=1 2>/dev/null; usleep 50000; done >>/fill"
	b.loses(t, fill, "resources.disk allows 8MiB", "delete files")
	b.loses(t, fill, "resources.disk allows 8MiB")
	writable := func() bool { return b.sh(t, "head -c 10000 /dev/zero >/more && echo yes; true") != "" }
	harness.Within(t, time.Minute, "files cannot grow", func() bool { return !writable() })
	if got, err := b.read(t.Context(), "/fill"); err != nil || len(got) < 8<<20 {
		t.Errorf("got %d bytes, %v, want the file that is too large", len(got), err)
	}
	b.must(t, api.ExecRequest{Command: []string{"pidof", "tail", strings.Repeat("long", 5000)}})

	agent := c.Agents()[0]
	harness.Signal(t, agent.PID, syscall.SIGKILL)
	c.Restart(t, agent)
	c.Back(t, agent)
	b.sh(t, "rm /fill; grep work /work")
	harness.Within(t, time.Minute, "the sandbox may write again", writable)
}
