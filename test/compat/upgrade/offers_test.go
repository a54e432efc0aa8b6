//go:build full && long

package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/harness/gpus"
)

// lastWithoutGPUs is the last release that knows neither GPUs nor data sets.
const lastWithoutGPUs = "1.4.0"

// An old agent would ignore both fields, and run the task without its data or its GPU.
func TestOnlyNewAgentsGetTasksWithGPUsOrDatasets(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("fake GPUs need root")
	}
	old, fresh := release(t, lastWithoutGPUs), today(t)
	machine, err := gpus.New(t.TempDir(), 2)
	t.Cleanup(func() { must(t, "remove the fake GPUs", machine.Close()) })
	must(t, "make fake GPUs", err)
	data := t.TempDir()
	must(t, "write the data", os.WriteFile(filepath.Join(data, "file"), []byte("data\n"), 0o644))
	c := start(t, old, "--controls", "1")
	ctx, cancel := context.WithTimeout(life, 4*stepWithin)
	defer cancel()
	client, err := c.Client()
	must(t, "make a client", err)
	defer client.Close()
	requests := map[string]api.TaskRequest{ // The key is the task's output.
		"data\n": {Image: image, Command: []string{"cat", "/ref/file"}, Datasets: []string{"ref:/ref"}},
		"gpu 0\ngpu 1\n": {Image: image, Resources: api.Resources{GPUs: 2},
			Command: []string{"sh", "-c", "head -n 1 /dev/nvidia0; head -n 1 /dev/nvidia1"}},
	}

	// The agent registers under a log version that drops its GPUs.
	newAgent, oldAgent := c.agents()[0], c.agents()[1]
	file := filepath.Join(newAgent.dir, "config.yaml")
	settings, err := os.ReadFile(file)
	must(t, "read the agent's settings", err)
	settings = fmt.Appendf(settings, "cdi_dirs: %q\ndatasets: %q\n", machine.Dir, "ref="+data+":*")
	must(t, "change the agent's settings", os.WriteFile(file, settings, 0o600))
	must(t, "upgrade the control node", c.controls()[0].install(ctx, fresh))
	must(t, "upgrade an agent", newAgent.install(ctx, fresh))
	// The agent must have its session before the upgrade is finalized, or a new one would bring the GPUs anyway.
	for _, n := range c.agents() {
		got := runOn(ctx, t, client, n, api.TaskRequest{Image: image, Command: []string{"true"}})
		if got.ExitCode == nil {
			t.Fatalf("a plain task on %s: got %s (%s), want an exit", n.Name, got.Outcome, got.Reason)
		}
	}
	for output, request := range requests {
		c.refuses(t, []newMember{{name: fmt.Sprint(len(output)), request: request}})
	}
	if _, said, err := fresh.ecsctl(ctx, c, "cluster", "upgrade", "finalize"); err != nil {
		t.Fatalf("finalize the upgrade: %v\n%s", err, said)
	}
	awaitGPUs(ctx, t, client, newAgent.Name, 2)

	for output, request := range requests {
		for range 4 {
			got := runOn(ctx, t, client, nil, request)
			if got.Stdout == nil || got.Stdout.Data != output || len(got.Attempts) != 1 {
				t.Errorf("got task %+v, want the output %q from its first attempt", got, output)
			}
		}
		request.Placement.Zones = []string{oldAgent.Zone}
		got, err := client.Submit(ctx, request, api.SubmitOptions{})
		if p, ok := errors.AsType[*api.Problem](err); !ok || p.Code != api.CodeUnschedulable {
			t.Errorf("in the old agent's zone: got task %+v, %v, want the refusal %s", got, err, api.CodeUnschedulable)
		}
	}
}

// runOn runs a task to its end on an agent, or on any agent if that is nil.
func runOn(ctx context.Context, t *testing.T, client *api.Client, agent *node, request api.TaskRequest) *api.Task {
	t.Helper()
	if agent != nil {
		request.Placement.Zones = []string{agent.Zone}
	}
	task, err := client.Submit(ctx, request, api.SubmitOptions{})
	must(t, "submit a task", err)
	task, err = client.Wait(ctx, task.ID)
	must(t, "wait for the task", err)
	return task
}

func awaitGPUs(ctx context.Context, t *testing.T, client *api.Client, agent string, want int64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, stepWithin)
	defer cancel()
	for {
		nodes, err := client.Nodes(ctx)
		must(t, "wait until the GPUs of "+agent+" count", err)
		if slices.ContainsFunc(nodes, func(n api.Node) bool { return n.Name == agent && n.Capacity.GPUs == want }) {
			return
		}
		pause(ctx, 100*time.Millisecond)
	}
}
