package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"sync"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/client"
	"github.com/docker/docker/pkg/stdcopy"

	"ecs/test/images"
)

// raw uses the engine's API directly. Containers are removed during the next run, as with
// ECS, with the same limit.
type raw struct {
	engine   *client.Client
	bare     bool // without a network from the engine, as for ECS tasks without network
	name     string
	network  container.NetworkMode
	removing sync.WaitGroup
	slots    chan struct{}
}

// removalsAtOnce is the limit of an ECS agent.
const removalsAtOnce = 4

func newRaw(engine *client.Client) *raw {
	return &raw{engine: engine, name: rawName, network: network.NetworkNone, slots: make(chan struct{}, removalsAtOnce)}
}

func newBareRaw(engine *client.Client) *raw {
	r := newRaw(engine)
	r.name, r.bare = rawName+", NetworkDisabled", true
	return r
}

func newBridgedRaw(engine *client.Client) *raw {
	r := newRaw(engine)
	r.name, r.network = bridgedName, network.NetworkBridge
	return r
}

func (r *raw) way() way { return way{name: r.name, do: r.run, wait: r.removing.Wait} }

// run does what is necessary for one task, with the limits of a task: create, attach,
// start, and wait for the exit and the complete output.
func (r *raw) run(ctx context.Context) error {
	made, err := r.engine.ContainerCreate(ctx,
		&container.Config{Image: images.Busybox, Cmd: []string{"echo", "hi"}, AttachStdout: true, AttachStderr: true,
			NetworkDisabled: r.bare},
		rawHost(r.network), nil, nil, "")
	if err != nil {
		return fmt.Errorf("create: %w", err)
	}
	defer r.remove(ctx, made.ID)
	stream, err := r.engine.ContainerAttach(ctx, made.ID, container.AttachOptions{Stream: true, Stdout: true, Stderr: true})
	if err != nil {
		return fmt.Errorf("attach: %w", err)
	}
	defer stream.Close()
	ended, failed := r.engine.ContainerWait(ctx, made.ID, container.WaitConditionNextExit)
	if err := r.engine.ContainerStart(ctx, made.ID, container.StartOptions{}); err != nil {
		return fmt.Errorf("start: %w", err)
	}
	var stdout bytes.Buffer
	if _, err := stdcopy.StdCopy(&stdout, io.Discard, stream.Reader); err != nil {
		return fmt.Errorf("read: %w", err)
	}
	select {
	case end := <-ended:
		if end.StatusCode != 0 || stdout.String() != "hi\n" {
			return fmt.Errorf("exit %d, output %q", end.StatusCode, stdout.String())
		}
		return nil
	case err := <-failed:
		return fmt.Errorf("wait: %w", err)
	}
}

// rawHost returns the isolation settings that ECS uses by default.
func rawHost(mode container.NetworkMode) *container.HostConfig {
	pids := int64(256)
	return &container.HostConfig{NetworkMode: mode, LogConfig: container.LogConfig{Type: "none"},
		CapDrop: []string{"ALL"}, SecurityOpt: []string{"no-new-privileges"},
		Resources: container.Resources{NanoCPUs: 1e9, Memory: 256 << 20, MemorySwap: 256 << 20, PidsLimit: &pids}}
}

func (r *raw) remove(ctx context.Context, id string) {
	r.removing.Go(func() {
		r.slots <- struct{}{}
		defer func() { <-r.slots }()
		_ = r.engine.ContainerRemove(context.WithoutCancel(ctx), id, container.RemoveOptions{Force: true, RemoveVolumes: true})
	})
}

// dockerRun runs the docker client, which also waits until the container is removed. It
// uses the default network.
func dockerRun(ctx context.Context) error {
	return saysHi(exec.CommandContext(ctx, "docker", "run", "--rm", images.Busybox, "echo", "hi"))
}

// bubblewrap runs the program of images.Busybox in new namespaces of all kinds. It makes no cgroup, overlay or
// system call filter, so no container can start faster.
func bubblewrap(ctx context.Context) error {
	const program = "/bin/busybox"
	return saysHi(exec.CommandContext(ctx, "bwrap", "--unshare-all", "--ro-bind", program, program, "--proc", "/proc", "--dev", "/dev", program, "echo", "hi"))
}

func saysHi(cmd *exec.Cmd) error {
	out, err := cmd.Output()
	if err != nil || string(out) != "hi\n" {
		return fmt.Errorf("%s printed %q: %w", cmd.Args[0], out, err)
	}
	return nil
}
