package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"

	"ecs/agent/runtime/direct"
	"ecs/internal/cgroup"
)

// ours selects the agents' containers and networks.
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
	records, _ := filepath.Glob(filepath.Join(c.Dir, "*", "data", "containers", id+".json")) // the pattern is valid
	_, err := os.Stat(filepath.Join(dir, "pid"))
	return strings.HasPrefix(id, "parked-") && len(records) > 0 && err == nil
}

// spareLinks returns the number of links that the agents have made and that belong to no warm container.
func (c *cluster) spareLinks(ctx context.Context, warm map[string]bool) (int, error) {
	networks, err := c.engine.NetworkList(ctx, network.ListOptions{Filters: c.ours()})
	spare := 0
	for _, n := range networks {
		ports, _ := filepath.Glob("/sys/class/net/" + n.Name + "/brif/vethecs*") // the pattern is valid
		spare += len(ports)
	}
	for dir := range warm {
		pid, _ := os.ReadFile(filepath.Join(dir, "pid")) // the engine's containers have none
		if links, _ := os.ReadFile("/proc/" + string(pid) + "/net/dev"); len(pid) > 0 && bytes.Contains(links, []byte("eth0:")) {
			spare--
		}
	}
	return spare, err
}

// tidy waits until the containers of all tasks are removed, and returns the number of warm containers, which
// is then at least wantWarm. The kernel removes the links of a container some time after its end, so tidy
// waits for that too.
func (c *cluster) tidy(ctx context.Context, wantWarm int) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		warm, others, err := c.look(ctx)
		if err != nil {
			return 0, err
		}
		links, err := c.spareLinks(ctx, warm)
		if err != nil || others == 0 && links <= 0 && len(warm) >= wantWarm {
			return len(warm), err
		}
		if err := pause(ctx, 2*lookAgain); err != nil {
			return 0, fmt.Errorf("%d containers and %d links of tasks are left, and %d of %d warm containers are ready: %w", others, links, len(warm), wantWarm, err)
		}
	}
}

// leftDirect returns an error if the machine has more mounts, cgroups, processes or files of containers than
// those of the cluster's warm ones. No other cluster may start containers directly meanwhile.
func (c *cluster) leftDirect() error {
	dirs, err := direct.Containers(c.info, c.Cluster, "*")
	if err != nil {
		return err
	}
	var left []string
	homes := filepath.Join(c.info.DockerRootDir, "ecs-direct@"+c.Cluster+"@*")
	for _, pattern := range []string{cgroup.Root + "/ecs/*", cgroup.Root + "/*/ecs/*", homes + "/*", homes + "/.state/*", c.Dir + "/*/data/containers/*"} {
		found, _ := filepath.Glob(pattern + ".*.[0-9]*") // the patterns are valid
		left = append(left, slices.DeleteFunc(found, func(path string) bool {
			id := strings.TrimSuffix(filepath.Base(path), ".json")
			return strings.HasPrefix(id, "template-") || slices.ContainsFunc(dirs, func(dir string) bool { return filepath.Base(dir) == id })
		})...)
	}
	children := 0 // each warm container has one; zombies count too
	for _, n := range c.Nodes {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", n.PID))
		for _, thread := range threads {
			list, _ := os.ReadFile(thread + "/children") // it may have ended
			children += len(bytes.Fields(list))
			if mounts, _ := os.ReadFile(thread + "/mountinfo"); bytes.Contains(mounts, []byte("ecs-direct@")) {
				left = append(left, "a mount of "+thread)
			}
		}
	}
	if len(left) > 0 || children != len(dirs) {
		return fmt.Errorf("%d warm containers have %d processes, and these are left of others: %.2000s", len(dirs), children, strings.Join(left, " "))
	}
	return nil
}
