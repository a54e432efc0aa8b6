package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/client"
	"golang.org/x/sync/errgroup"

	"ecs/agent/runtime/direct"
	"ecs/ops/devcluster"
	"ecs/proto/api"
	"ecs/test/images"
)

// densityInFlight is how many sandboxes are created, called or removed at the same time.
const densityInFlight = 8

// denseSettings are those that docs/clients/e2b.md names for a thousand sandboxes on one agent.
var denseSettings = map[string]*string{"e2b_image": new(images.Busybox), "overbook_memory": new("true"),
	"e2b_cpu_reservation": new("1m"), "e2b_memory_reservation": new("8MiB")}

// density is the result of the part density for ECS or for Docker.
type density struct {
	Name  string `json:"name"`
	Count int    `json:"count"`
	footprint
	// Alone and Crowded are the medians of `echo hi` with one container and with all of them.
	Alone   float64 `json:"command_alone_ms"`
	Crowded float64 `json:"command_crowded_ms"`
	Create  float64 `json:"create_all_s"`
	Remove  float64 `json:"remove_all_s"`
	// Restart and Crash run from the signal to the agent until every sandbox has answered a command.
	Restart float64 `json:"restart_s,omitempty"`
	Crash   float64 `json:"crash_s,omitempty"`
}

// idlers are a number of idle containers with a network.
type idlers struct {
	ids             []string
	create          func(context.Context) (id string, err error)
	command, remove func(ctx context.Context, id string) error
	processes       func(context.Context) (processGroups, error)
}

// measureDensity measures idle sandboxes, and then Docker's containers. Together they could use up the process ids.
//
// Memory is the growth of the processes' proportional set size, and of what the kernel cannot drop: slabs, page tables,
// stacks and data for each CPU. CPU time includes system calls, but not the kernel's own threads. The agent is
// restarted with SIGHUP and with SIGKILL. The part fails if a restart loses a sandbox, or if a restart or the removal
// loses another task whose lease is only 10 s.
func measureDensity(ctx context.Context, o options, engine *client.Client) ([]density, error) {
	ours, theirs := density{Count: o.sandboxes}, density{Name: "docker run -d", Count: o.detached}
	settings := o.installation()
	err := withCluster(ctx, engine, settings, func(c *cluster) error { return ours.measureSandboxes(ctx, o, c) })
	if err != nil {
		return nil, err
	}
	if err := pause(ctx, o.idleFor); err != nil { // the kernel frees the sandboxes' memory in the background
		return nil, err
	}
	containers := dockerIdlers(engine)
	err = theirs.measure(ctx, o, containers)
	var failed error
	if theirs.Remove, failed = containers.each(context.WithoutCancel(ctx), containers.remove); failed != nil {
		warn("remove the containers: %v", failed)
	}
	return []density{ours, theirs}, err
}

func (d *density) measureSandboxes(ctx context.Context, o options, c *cluster) error {
	if _, err := c.api.ChangeSettings(ctx, denseSettings); err != nil {
		return fmt.Errorf("change the cluster's settings: %w", err)
	}
	boxes := &idlers{create: c.createE2B, processes: c.processGroups,
		command: func(ctx context.Context, id string) error { return runHi(ctx, c.api.Sandbox(id)) },
		remove:  func(ctx context.Context, id string) error { return c.api.Sandbox(id).Kill(ctx) }}
	if err := d.measure(ctx, o, boxes); err != nil {
		return err
	}
	runtime, err := c.runtime(ctx)
	if d.Name = "E2B sandboxes, " + runtime; err != nil {
		return err
	}
	restart := func(s syscall.Signal) error {
		err := devcluster.RestartAgents(ctx, c.Dir, o.bin, s)
		if err == nil {
			_, err = boxes.each(ctx, boxes.command)
		}
		return err
	}
	if d.Restart, err = c.timeWithoutHarm(ctx, func() error { return restart(syscall.SIGHUP) }); err != nil {
		return fmt.Errorf("after a restart of the agent: %w", err)
	}
	if d.Crash, err = c.timeWithoutHarm(ctx, func() error { return restart(syscall.SIGKILL) }); err != nil {
		return fmt.Errorf("after a crash of the agent: %w", err)
	}
	d.Remove, err = c.timeWithoutHarm(ctx, func() error { return c.removeIdlers(ctx, boxes) })
	if err == nil {
		_, err = c.tidy(ctx, 0)
	}
	return err
}

// removeIdlers returns when only the container of timeWithoutHarm is left.
func (c *cluster) removeIdlers(ctx context.Context, boxes *idlers) error {
	ctx, cancel := context.WithTimeout(ctx, 3*removedWithin)
	defer cancel()
	_, err := boxes.each(ctx, boxes.remove)
	for left := len(boxes.ids) + 1; err == nil && left > 1; {
		if err = pause(ctx, restBefore); err == nil {
			_, left, err = c.look(ctx)
		}
	}
	return err
}

// measure creates the containers. Each has run a command before it counts as idle.
func (d *density) measure(ctx context.Context, o options, c *idlers) error {
	groups, err := c.processes(ctx)
	if err != nil {
		return err
	}
	before := groups.memory()
	if err := c.grow(ctx, 1); err != nil {
		return err
	}
	if d.Alone, err = c.commandTime(ctx, o); err != nil {
		return err
	}
	began := time.Now()
	if err := c.grow(ctx, d.Count-1); err != nil {
		return err
	}
	d.Create = time.Since(began).Seconds()
	if d.Crowded, err = c.commandTime(ctx, o); err != nil {
		return err
	}
	if groups, err = c.processes(ctx); err != nil {
		return err
	}
	// The agent's rarest regular work comes once a minute, which is three times the default of -idle.
	d.footprint, err = groups.watch(ctx, before, d.Count, 3*o.idleFor)
	return err
}

// grow adds n containers, and runs a command in each.
func (c *idlers) grow(ctx context.Context, n int) error {
	ids := make([]string, n)
	err := inParallel(ctx, n, func(i int) (err error) {
		if ids[i], err = c.create(ctx); err != nil {
			return fmt.Errorf("create number %d: %w", len(c.ids)+i+1, err)
		}
		return c.command(ctx, ids[i])
	})
	c.ids = append(c.ids, slices.DeleteFunc(ids, func(id string) bool { return id == "" })...)
	return err
}

// each calls do for every container, and returns how many seconds that took.
func (c *idlers) each(ctx context.Context, do func(context.Context, string) error) (float64, error) {
	began := time.Now()
	err := inParallel(ctx, len(c.ids), func(i int) error { return do(ctx, c.ids[i]) })
	return time.Since(began).Seconds(), err
}

// inParallel calls do for 0 to n-1, and begins no further call after an error.
func inParallel(ctx context.Context, n int, do func(int) error) error {
	g, going := errgroup.WithContext(ctx)
	g.SetLimit(densityInFlight)
	for i := 0; i < n && going.Err() == nil; i++ {
		g.Go(func() error { return do(i) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

// commandTime returns the median time of a command. The containers take turns.
func (c *idlers) commandTime(ctx context.Context, o options) (float64, error) {
	turn := 0
	rows, err := oneAtATime(ctx, []way{{name: "a command", do: func(ctx context.Context) error {
		turn++
		return c.command(ctx, c.ids[turn%len(c.ids)])
	}}}, o.warmups, o.rounds)
	if err != nil {
		return 0, err
	}
	return rows[0].P50, nil
}

// createE2B makes the call of Sandbox.create in E2B's SDK.
func (c *cluster) createE2B(ctx context.Context) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.Endpoints[0]+"/sandboxes",
		strings.NewReader(`{"templateID":"base","timeout":3600,"allow_internet_access":true}`))
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("X-API-Key", fmt.Sprintf("e2b_%x", c.Key+":"+c.Secret))
	resp, err := c.all.http.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	var made struct{ SandboxID string }
	body, err := io.ReadAll(resp.Body)
	if err == nil && (json.Unmarshal(body, &made) != nil || made.SandboxID == "") {
		err = fmt.Errorf("%s: %s", resp.Status, body)
	}
	return made.SandboxID, err
}

// timeWithoutHarm returns how many seconds do takes. A task with the short default lease has to survive it,
// however busy the sandboxes keep their agent.
func (c *cluster) timeWithoutHarm(ctx context.Context, do func() error) (float64, error) {
	short, err := c.api.OpenSandbox(ctx, api.TaskRequest{Image: images.Busybox, Lease: api.Duration(10 * time.Second)})
	if err == nil {
		err = runHi(ctx, short)
	}
	if err != nil {
		return 0, err
	}
	began := time.Now()
	if err := do(); err != nil {
		return 0, err
	}
	took := time.Since(began).Seconds()
	if err := runHi(ctx, short); err != nil {
		return 0, fmt.Errorf("the task with a short lease: %w", err)
	}
	return took, short.Kill(ctx)
}

// processGroups includes the agent's templates and warm containers.
func (c *cluster) processGroups(ctx context.Context) (processGroups, error) {
	groups, err := engineProcesses(ctx, c.engine, c.ours())
	if err != nil {
		return nil, err
	}
	for _, n := range c.Nodes {
		if n.Role == "agent" {
			groups[ofAgent], groups[ofFence] = []int{n.PID}, []int{n.FencePID}
		}
	}
	dirs, err := direct.Containers(c.info, c.Cluster, "*")
	for _, dir := range dirs {
		groups.addContainer(int(field(filepath.Join(dir, "pid"), "%f")))
	}
	return groups, err
}

func dockerIdlers(engine *client.Client) *idlers {
	return &idlers{command: dockerExec, remove: (&detached{engine: engine}).remove,
		create: func(ctx context.Context) (string, error) {
			return dockerDetach(ctx, images.Busybox, network.NetworkBridge)
		},
		processes: func(ctx context.Context) (processGroups, error) { return engineProcesses(ctx, engine, ourDetached) }}
}

func printDensity(w *strings.Builder, all []density) {
	for _, d := range all {
		d.footprint.print(w, fmt.Sprintf("%d idle: %s", d.Count, d.Name))
	}
	t := newTable(w, "", "command alone ms", "among all ms", "ratio", "create all s", "remove all s", "restart s", "crash s")
	for _, d := range all {
		t.row("%s\t%.1f\t%.1f\t%.2f\t%.1f\t%.1f\t%.1f\t%.1f", d.Name, d.Alone, d.Crowded, d.Crowded/d.Alone, d.Create, d.Remove, d.Restart, d.Crash)
	}
	t.end()
	fmt.Fprint(w, "the targets for 1,000 sandboxes: a sum of at most 4 MiB each and 20 % of a core, and a ratio of at most 2\n\n")
}
