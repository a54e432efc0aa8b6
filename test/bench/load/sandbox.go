package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/client"
	"github.com/docker/docker/pkg/stdcopy"

	"ecs/ops/package/shipped"
	"ecs/proto/api"
	"ecs/test/images"
)

// These are the ways with which those of ECS are compared in the part sandbox.
const (
	rawExecName     = "raw Engine exec"
	dockerExecName  = "docker exec"
	rawFirstName    = "raw Engine create, start and exec"
	dockerFirstName = "docker run -d and docker exec"
)

// These are the targets for a command and for a new sandbox with its first command, relative to Docker.
const mostCommandTime, mostFirstTime = 0.25, 0.2

var (
	sayHi = []string{"echo", "hi"}
	// stayUp is the program of Docker's containers. It ends by itself if the benchmark is killed.
	stayUp = []string{"sleep", "3600"}
)

// sandboxRatio is the median time of one way of ECS, relative to the same work with Docker.
type sandboxRatio struct {
	Name     string  `json:"name"`
	ToRaw    float64 `json:"p50_to_raw"`
	ToDocker float64 `json:"p50_to_docker_command"`
	Most     float64 `json:"at_most"`
}

// sandboxes is the result of the part sandbox.
type sandboxes struct {
	Runtime string         `json:"runtime"`
	Rows    []row          `json:"rows"`
	Ratios  []sandboxRatio `json:"ratios"`
}

// measureSandboxes compares commands in running tasks with Docker's. As in the part direct, one cluster
// has the settings of a new installation, and a second one has no warm containers.
func measureSandboxes(ctx context.Context, o options, engine *client.Client) (*sandboxes, error) {
	found := &sandboxes{}
	return found, withCluster(ctx, engine, o.installation(), func(installed *cluster) error {
		o.port += len(installed.Endpoints)
		return withCluster(ctx, engine, o.withAgents(1, shipped.Runtime, 0), func(cold *cluster) (err error) {
			if found.Runtime, err = installed.runtime(ctx); err != nil {
				return err
			}
			return found.measure(ctx, o, cold, installed)
		})
	})
}

func (s *sandboxes) measure(ctx context.Context, o options, cold, installed *cluster) error {
	box, err := cold.api.OpenSandbox(ctx, api.TaskRequest{Image: images.Busybox}) // it ends with its cluster
	if err != nil {
		return fmt.Errorf("open a sandbox: %w", err)
	}
	d := &detached{engine: cold.engine}
	defer d.removeAll(ctx)
	if err := d.start(ctx); err != nil {
		return err
	}
	running := d.last()
	ways := []way{
		{name: rawExecName, raw: rawExecName, do: func(ctx context.Context) error { return d.exec(ctx, running) }},
		{name: dockerExecName, raw: rawExecName, do: func(ctx context.Context) error { return dockerExec(ctx, running) }},
		{name: "ECS command", raw: rawExecName, do: func(ctx context.Context) error { return runHi(ctx, box) }},
		{name: rawFirstName, raw: rawFirstName, do: d.first, after: d.removeLast},
		{name: dockerFirstName, raw: rawFirstName, do: d.firstByCommand, after: d.removeLast},
		cold.firstCommand("ECS sandbox and command" + newContainer),
		installed.firstCommand("ECS sandbox and command" + imageRanBefore),
	}
	if s.Rows, err = oneAtATime(ctx, ways, o.warmups, o.rounds); err != nil {
		return err
	}
	setAgainstRaw(s.Rows)
	s.Ratios = sandboxRatios(s.Rows)
	return nil
}

// sandboxRatios returns the ratios of ECS's rows. Each follows the row of the docker command with which it is compared.
func sandboxRatios(rows []row) (all []sandboxRatio) {
	var docker, most float64
	for _, r := range rows {
		switch r.Name {
		case dockerExecName:
			docker, most = r.P50, mostCommandTime
		case dockerFirstName:
			docker, most = r.P50, mostFirstTime
		case r.Raw:
		default:
			all = append(all, sandboxRatio{Name: r.Name, ToRaw: r.P50ToRaw, ToDocker: r.P50 / docker, Most: most})
		}
	}
	return all
}

func (s *sandboxes) print(w *strings.Builder) {
	printRows(w, s.Rows)
	fmt.Fprintf(w, "commands in running tasks (%s), p50 relative to Docker\n\n", s.Runtime)
	t := newTable(w, "", "to the raw engine", "to the docker command", "at most")
	for _, r := range s.Ratios {
		t.row("%s\t%.3f\t%.3f\t%g", r.Name, r.ToRaw, r.ToDocker, r.Most)
	}
	t.end()
}

// firstCommand returns the way that opens a sandbox and runs a command in it.
func (c *cluster) firstCommand(name string) way {
	var box *api.Sandbox
	return way{name: name, raw: rawFirstName,
		do: func(ctx context.Context) (err error) {
			if box, err = c.api.OpenSandbox(ctx, api.TaskRequest{Image: images.Busybox}); err != nil {
				return err
			}
			return runHi(ctx, box)
		},
		after: func(ctx context.Context) error { return box.Close(ctx) },
	}
}

func runHi(ctx context.Context, box *api.Sandbox) error { return expectHi(ctx, box, sayHi...) }

func expectHi(ctx context.Context, box *api.Sandbox, command ...string) error {
	got, err := box.Run(ctx, api.ExecRequest{Command: command})
	if err == nil && (*got.ExitCode != 0 || got.Stdout.Data != "hi\n") {
		err = fmt.Errorf("exit %d, output %q", *got.ExitCode, got.Stdout.Data)
	}
	return err
}

// detached starts containers in the engine that wait for commands. Like a sandbox, they have no network.
type detached struct {
	engine *client.Client
	made   []string // the containers that exist, oldest first
}

func (d *detached) last() string { return d.made[len(d.made)-1] }

func (d *detached) start(ctx context.Context) error {
	made, err := d.engine.ContainerCreate(ctx, &container.Config{Image: images.Busybox, Cmd: stayUp}, rawHost(network.NetworkNone), nil, nil, "")
	if err != nil {
		return fmt.Errorf("create: %w", err)
	}
	d.made = append(d.made, made.ID)
	return d.engine.ContainerStart(ctx, made.ID, container.StartOptions{})
}

// exec makes the calls that are needed for the output and the exit code of a command.
func (d *detached) exec(ctx context.Context, id string) error {
	made, err := d.engine.ContainerExecCreate(ctx, id, container.ExecOptions{Cmd: sayHi, AttachStdout: true, AttachStderr: true})
	if err != nil {
		return fmt.Errorf("create a command: %w", err)
	}
	stream, err := d.engine.ContainerExecAttach(ctx, made.ID, container.ExecAttachOptions{})
	if err != nil {
		return fmt.Errorf("start a command: %w", err)
	}
	defer stream.Close()
	var stdout bytes.Buffer
	if _, err := stdcopy.StdCopy(&stdout, io.Discard, stream.Reader); err != nil {
		return fmt.Errorf("read: %w", err)
	}
	end, err := d.engine.ContainerExecInspect(ctx, made.ID)
	if err == nil && (end.ExitCode != 0 || stdout.String() != "hi\n") {
		err = fmt.Errorf("exit %d, output %q", end.ExitCode, stdout.String())
	}
	return err
}

// first starts a container and runs a command in it.
func (d *detached) first(ctx context.Context) error {
	if err := d.start(ctx); err != nil {
		return err
	}
	return d.exec(ctx, d.last())
}

// firstByCommand is like first, with the docker command.
func (d *detached) firstByCommand(ctx context.Context) error {
	id, err := dockerDetach(ctx, images.Busybox, network.NetworkNone)
	if err != nil {
		return err
	}
	d.made = append(d.made, id)
	return dockerExec(ctx, id)
}

const detachedLabel = "ecs.bench=detached"

// ourDetached selects the containers of dockerDetach.
var ourDetached = filters.NewArgs(filters.Arg("label", detachedLabel))

// dockerDetach starts a container with the docker command, and returns its id.
func dockerDetach(ctx context.Context, image, network string) (string, error) {
	args := append([]string{"run", "-d", "--pull", "never", "--label", detachedLabel, "--network", network, image}, stayUp...)
	id, err := exec.CommandContext(ctx, "docker", args...).Output()
	if err != nil {
		err = fmt.Errorf("docker run: %w", err)
	}
	return strings.TrimSpace(string(id)), err
}

func dockerExec(ctx context.Context, id string) error {
	return saysHi(exec.CommandContext(ctx, "docker", append([]string{"exec", id}, sayHi...)...))
}

func (d *detached) removeLast(ctx context.Context) error {
	id := d.last()
	d.made = d.made[:len(d.made)-1]
	return d.remove(ctx, id)
}

func (d *detached) remove(ctx context.Context, id string) error {
	return d.engine.ContainerRemove(context.WithoutCancel(ctx), id, container.RemoveOptions{Force: true})
}

func (d *detached) removeAll(ctx context.Context) {
	for len(d.made) > 0 {
		if err := d.removeLast(ctx); err != nil {
			warn("remove a container: %v", err)
		}
	}
}
