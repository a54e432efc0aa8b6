package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/client"

	"ecs/proto/api"
	"ecs/test/images"
)

const ofControl = "control nodes"

// resting is the result of the part resting for one interval of saves.
type resting struct {
	Count     int     `json:"count"`
	SaveEvery float64 `json:"save_every_s"` // 0: never
	// CPU is the percentage of a core by row, as in a footprint.
	CPU map[string]float64 `json:"cpu_percent"`
	// Saves counts the sandboxes that were saved without a change. Stored is the growth of the stored bytes during the rest.
	Saves  int   `json:"saves"`
	Stored int64 `json:"stored_bytes"`
}

// measureResting measures idle sandboxes without periodic saves, and then with them. Each group has its own cluster, because
// the CPU time of a daemon cannot be divided between groups.
//
// The interval is the time for which they are watched, so that each is looked at once. That is five times as often as by default.
func measureResting(ctx context.Context, o options, engine *client.Client) ([]resting, error) {
	watched := 3 * o.idleFor
	found := []resting{{Count: o.sandboxes}, {Count: o.sandboxes, SaveEvery: watched.Seconds()}}
	for i := range found {
		if err := withCluster(ctx, engine, o.installation(), func(c *cluster) error { return found[i].measure(ctx, c, watched) }); err != nil {
			return nil, err
		}
	}
	return found, nil
}

func (r *resting) measure(ctx context.Context, c *cluster, watched time.Duration) error {
	savedAt, err := r.open(ctx, c)
	if err != nil {
		return err
	}
	groups, err := c.processGroups(ctx)
	if err != nil {
		return err
	}
	for _, n := range c.Nodes {
		if n.Role == "control" {
			groups[ofControl] = append(groups[ofControl], n.PID)
		}
	}
	before, err := c.storedBytes(ctx)
	if err != nil {
		return err
	}
	if r.CPU, err = groups.cpu(ctx, watched); err != nil {
		return err
	}
	for id, last := range savedAt {
		t, err := c.api.Get(ctx, id)
		if err != nil {
			return err
		}
		if t.State != api.StateRunning || t.SaveError != "" {
			return fmt.Errorf("sandbox %s is %s, and its last save has the error %q", id, t.State, t.SaveError)
		}
		if !t.SavedAt.Equal(last) {
			r.Saves++
		}
	}
	after, err := c.storedBytes(ctx)
	if r.Stored = after - before; err != nil {
		return err
	}
	return c.removeIdlers(ctx, &idlers{ids: slices.Collect(maps.Keys(savedAt)), remove: func(ctx context.Context, id string) error { return c.api.Sandbox(id).Kill(ctx) }})
}

// open starts the sandboxes. Each runs a command, and the first half also writes a file. It waits until
// those are saved, and returns the time of each sandbox's last save by its id.
func (r *resting) open(ctx context.Context, c *cluster) (map[string]time.Time, error) {
	if _, err := c.api.ChangeSettings(ctx, denseSettings); err != nil {
		return nil, fmt.Errorf("change the cluster's settings: %w", err)
	}
	request := api.TaskRequest{Image: images.Busybox, Network: "egress", SaveEvery: new(api.Duration(r.SaveEvery * float64(time.Second))),
		Resources: api.Resources{CPU: 1, CPULimit: 1000, MemoryReservation: 8 << 20}}
	ids, writers := make([]string, r.Count), r.Count/2
	err := inParallel(ctx, r.Count, func(i int) error {
		box, err := c.api.OpenSandbox(ctx, request)
		if err != nil {
			return fmt.Errorf("create number %d: %w", i+1, err)
		}
		if ids[i] = box.ID(); i < writers {
			return expectHi(ctx, box, "sh", "-c", "echo hi >/"+box.ID()+" && echo hi")
		}
		return runHi(ctx, box)
	})
	savedAt := make(map[string]time.Time)
	for i, id := range ids {
		if savedAt[id] = (time.Time{}); err == nil && r.SaveEvery > 0 && i < writers {
			savedAt[id], err = c.awaitSave(ctx, id, time.Time{})
		}
	}
	return savedAt, err
}

func printResting(w *strings.Builder, both []resting) {
	without, with := both[0], both[1]
	t := newTable(w, fmt.Sprintf("%d resting sandboxes, CPU %% of a core", with.Count), "without saves", fmt.Sprintf("with saves every %g s", with.SaveEvery), "ratio")
	for _, name := range slices.Sorted(maps.Keys(with.CPU)) {
		t.row("%s\t%.2f\t%.2f\t%.2f", name, without.CPU[name], with.CPU[name], with.CPU[name]/without.CPU[name])
	}
	t.end()
	fmt.Fprintf(w, "%d were saved without a change, and %d more bytes were stored. The targets are 0, and a ratio of at most 2 for the sum.\n\n", with.Saves, with.Stored)
}
