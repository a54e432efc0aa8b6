package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"

	"ecs/agent/runtime/direct"
	"ecs/test/harness/leftovers"
)

// removedWithin is how long the removal of containers may take.
const removedWithin = time.Minute

// ours selects the agents' containers.
func (c *cluster) ours() filters.Args {
	return filters.NewArgs(filters.Arg("label", "ecs.cluster="+c.Cluster))
}

// look returns the warm containers and the number of other containers, without templates. A warm container
// is named by its directory if it was started directly. Otherwise it is named by its id, and counts as warm
// even after it has run a task, because the engine does not know about that.
func (c *cluster) look(ctx context.Context) (warm map[string]bool, others int, err error) {
	list, err := c.engine.ContainerList(ctx, container.ListOptions{All: true, Filters: c.ours()})
	if err != nil {
		return nil, 0, fmt.Errorf("list warm containers: %w", err)
	}
	warm = map[string]bool{}
	for _, found := range list {
		switch {
		case found.Labels["ecs.template"] != "":
		case found.Labels["ecs.parked"] != "" && found.State == container.StateRunning:
			warm[found.ID] = true
		default:
			others++
		}
	}
	dirs, err := direct.Containers(c.info, c.Cluster, "*")
	for _, dir := range dirs {
		if c.isWarm(dir) {
			warm[dir] = true
		} else {
			others++
		}
	}
	return warm, others, err
}

// isWarm reports whether a directly started container waits for its task. The agent renames its record
// when the task arrives.
func (c *cluster) isWarm(dir string) bool {
	id := filepath.Base(dir)
	if !strings.HasPrefix(id, "parked-") {
		return false
	}
	records, _ := filepath.Glob(filepath.Join(c.Dir, "*", "data", "containers", id+".json")) // the pattern is valid
	_, err := os.Stat(filepath.Join(dir, "pid"))
	return len(records) > 0 && err == nil
}

// tidy waits until the containers of all tasks are removed, and returns the number of warm containers, which
// is then at least wantWarm. The kernel removes the links of a container some time after its end, so tidy
// waits for that too.
func (c *cluster) tidy(ctx context.Context, wantWarm int) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, removedWithin)
	defer cancel()
	for {
		warm, others, err := c.look(ctx)
		if err != nil {
			return 0, err
		}
		links, err := c.machine.Links(slices.Collect(maps.Keys(warm)))
		if err != nil || others == 0 && len(links) == 0 && len(warm) >= wantWarm {
			return len(warm), err
		}
		if err := pause(ctx, 2*lookAgain); err != nil {
			return 0, fmt.Errorf("%d containers and %d links of tasks are left, and %d warm containers are ready; want none left and at least %d ready: %w", others, len(links), len(warm), wantWarm, err)
		}
	}
}

// leftovers returns an error if directly started containers other than the warm ones have left anything.
func (c *cluster) leftovers(ctx context.Context) error {
	var agents []int
	for _, n := range c.Nodes {
		if n.Role == "agent" {
			agents = append(agents, n.PID)
		}
	}
	within, cancel := context.WithTimeout(ctx, removedWithin)
	defer cancel()
	left, err := leftovers.Lasting(within, func() ([]string, error) {
		warm, _, err := c.look(ctx)
		if err != nil {
			return nil, err
		}
		return c.machine.Find(agents, slices.Collect(maps.Keys(warm)))
	})
	if err == nil && len(left) > 0 {
		return fmt.Errorf("containers have left %d things behind:\n%.4000s", len(left), strings.Join(left, "\n"))
	}
	return err
}
