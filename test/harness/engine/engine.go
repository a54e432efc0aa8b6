// Package engine gives a test Docker Engines of its own. Each has its own images and network namespace, and
// on request its own disk. All of it needs root.
package engine

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ecs/test/harness/disk"
)

// Options describe an engine. The zero value is the installed version on the machine's disk.
type Options struct {
	Current bool     // selects a current version with the containerd image store
	Buildx  bool     // with Current, gives docker the plugin buildx; see Engine.ClientConfig
	Disk    int64    // the size in bytes of a disk for all of its files, which takes space only as it fills
	Flags   []string // further flags of dockerd
}

// CurrentIsWanted reports whether ECS_TEST_CURRENT_ENGINE asks for Options.Current, in tests that suit both kinds of engines.
func CurrentIsWanted() bool { return os.Getenv("ECS_TEST_CURRENT_ENGINE") != "" }

// Engine is a running Docker Engine.
type Engine struct {
	Dir  string    // its state, as test/scripts/setup/current-engine.sh describes
	Disk disk.Disk // empty unless Options.Disk was set
}

// Start starts an engine without images, and removes it at the end of the test.
func Start(t *testing.T, o Options) *Engine {
	t.Helper()
	top, err := os.MkdirTemp("", "e") // The path of t.TempDir is too long for sockets.
	if err != nil {
		t.Fatal(err)
	}
	undo(t, func() error { return os.RemoveAll(top) })
	e := &Engine{Dir: filepath.Join(top, "e")}
	if o.Disk > 0 {
		e.Disk, e.Dir = disk.Disk(filepath.Join(top, "d")), filepath.Join(top, "d", "e")
		if err := e.Disk.Mount(o.Disk); err != nil {
			t.Fatal(err)
		}
		undo(t, e.Disk.Remove)
	}
	script := filepath.Join(filepath.Dir(run(t, "go", "env", "GOMOD")), "test/scripts/setup/current-engine.sh")
	t.Cleanup(func() { run(t, script, "down", e.Dir) })
	args := []string{"up", e.Dir}
	if !o.Current {
		args = append(args, "--installed")
	}
	if o.Buildx {
		args = append(args, "--buildx")
	}
	run(t, script, append(args, o.Flags...)...)
	return e
}

// Host returns the engine's address, for DOCKER_HOST.
func (e *Engine) Host() string { return "unix://" + filepath.Join(e.Dir, "docker.sock") }

// ClientConfig returns a directory for DOCKER_CONFIG, with which docker finds the plugin of Options.Buildx.
func (e *Engine) ClientConfig() string { return filepath.Join(e.Dir, "client") }

// Docker runs a command of docker on the engine, which must succeed, and returns its trimmed output.
func (e *Engine) Docker(t *testing.T, args ...string) string {
	t.Helper()
	return run(t, filepath.Join(e.Dir, "enter"), append([]string{"docker"}, args...)...)
}

// Load copies an image from the machine's engine.
func (e *Engine) Load(t *testing.T, image string) {
	t.Helper()
	run(t, "bash", "-c", `set -o pipefail; docker save "$1" | "$2/enter" docker load`, "bash", image, e.Dir)
}

func undo(t *testing.T, step func() error) {
	t.Cleanup(func() {
		if err := step(); err != nil {
			t.Error(err)
		}
	})
}

func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}
