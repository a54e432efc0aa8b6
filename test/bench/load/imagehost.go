package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/vishvananda/netns"

	"ecs/agent/runtime/nsthread"
	"ecs/proto/api"
)

const (
	engineScript = "test/scripts/setup/current-engine.sh"
	// localRegistry is in the network namespace of each imageHost.
	localRegistry = "127.0.0.1:5000"
)

// imageHost is the directory of an engine that has its own images and network namespace.
type imageHost string

func (h imageHost) address() string { return "unix://" + string(h) + "/docker.sock" }

func (h imageHost) command(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, string(h)+"/enter", args...)
}

func (h imageHost) docker(ctx context.Context, args ...string) (string, error) {
	return outputOf(h.command(ctx, append([]string{"docker"}, args...)...))
}

// listen listens at a TCP address in the engine's network namespace.
func (h imageHost) listen(address string) (listener net.Listener, err error) {
	inside, err := netns.GetFromPath(string(h) + "/net")
	if err != nil {
		return nil, err
	}
	defer inside.Close()
	err = nsthread.Run(func() (err error) {
		if err = netns.Set(inside); err != nil {
			return err
		}
		listener, err = net.Listen("tcp", address)
		return err
	})
	return listener, err
}

func outputOf(c *exec.Cmd) (string, error) {
	out, err := c.Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s: %w: %s", c, err, failed.Stderr)
	}
	return string(out), err
}

// with runs the engine and a registry during do. The registries of neighbouring hosts share their
// files, so they act as one that both engines reach without a proxy.
func (h imageHost) with(ctx context.Context, flags []string, do func() error) (err error) {
	defer func() {
		_, left := outputOf(exec.Command(engineScript, "down", string(h)))
		err = errors.Join(err, left)
	}()
	if _, err := outputOf(exec.CommandContext(ctx, engineScript, append([]string{"up", string(h)}, flags...)...)); err != nil {
		return err
	}
	settings := fmt.Sprintf("{version: 0.1, http: {addr: %q}, storage: {filesystem: {rootdirectory: %q}}}", localRegistry, filepath.Dir(string(h))+"/registry")
	if err := os.WriteFile(string(h)+"/registry.yml", []byte(settings), 0o600); err != nil {
		return err
	}
	registry := h.command(ctx, "docker-registry", "serve", string(h)+"/registry.yml")
	if err := registry.Start(); err != nil {
		return err
	}
	defer func() { _, _ = registry.Process.Kill(), registry.Wait() }() // it has nothing to save
	for range 100 {
		if listening, _ := outputOf(h.command(ctx, "ss", "-Hltn")); strings.Contains(listening, localRegistry) {
			return do()
		}
		if err := pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	return errors.New("docker-registry does not listen; install it with: test/scripts/setup/tools.sh docker-registry")
}

// withHosts runs several engines and their registries during do.
func withHosts(ctx context.Context, hosts []imageHost, flags []string, do func() error) error {
	if len(hosts) == 0 {
		return do()
	}
	return hosts[0].with(ctx, flags, func() error { return withHosts(ctx, hosts[1:], flags, do) })
}

// imageSource is the directory of a Dockerfile with three large layers and a small one.
type imageSource string

// largeLayers are the shares of an image's size.
var largeLayers = map[string]float64{"system": 0.2, "runtime": 0.3, "packages": 0.5}

// create writes files of 512 bytes to 512 KiB. They are pieces of a program, which compress as those of real images do.
func (s imageSource) create(size api.Size, program string) error {
	content, err := os.ReadFile(program)
	if err != nil {
		return err
	}
	for layer, share := range largeLayers {
		left := int(share * float64(size))
		random := rand.New(rand.NewPCG(uint64(left), 0))
		for i := 0; left > 0; i++ {
			n := min(left, len(content), int(math.Exp2(9+10*random.Float64())))
			if err := s.write(fmt.Sprint(layer, "/", i/50, "/", i), content[random.IntN(len(content)-n+1):][:n]); err != nil {
				return err
			}
			left -= n
		}
	}
	busybox, err := os.ReadFile("/bin/busybox")
	return errors.Join(err, s.write("system/busybox", busybox), s.write("Dockerfile", []byte(`FROM scratch
COPY system /system
COPY runtime /runtime
COPY packages /packages
COPY version /
CMD ["/system/busybox", "cat", "/version"]`)))
}

func (s imageSource) write(name string, content []byte) error {
	path := filepath.Join(string(s), name)
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, content, 0o755))
}

// change makes the image print a new version. No layer stays as it was.
func (s imageSource) change(version string) error {
	err := s.write("version", []byte(version))
	for layer := range largeLayers {
		err = errors.Join(err, s.write(layer+"/version", []byte(version)))
	}
	return err
}
