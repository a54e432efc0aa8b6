package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/client"

	"ecs/agent/runtime/direct"
	"ecs/internal/cgroup"
	"ecs/ops/devcluster"
)

// withAgent calls do with a cluster that has one agent, as a machine does.
func withAgent(ctx context.Context, o options, engine *client.Client, mode direct.Mode, warm int, do func(*cluster) error) error {
	dir, err := os.MkdirTemp("", "ecs-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	c, err := up(ctx, dir, engine, devcluster.Options{HTTPPort: o.port, Binaries: o.bin, Agents: 1, Runtime: string(mode), WarmCount: warm})
	if err != nil {
		return err
	}
	defer c.down(ctx)
	return do(c)
}

// measureDirect compares the engine with an agent that starts containers itself.
func measureDirect(ctx context.Context, o options, rep *report, engine *client.Client) error {
	return withAgent(ctx, o, engine, direct.ModeDirect, 0, func(c *cluster) (err error) {
		const name = "ECS direct"
		raw := newRaw(engine).way()
		if rep.Direct, err = oneAtATime(ctx, []way{raw, c.leader.way(name, c.removed(ctx))}, o.warmups, o.rounds); err != nil {
			return err
		}
		rep.DirectThroughput, err = saturate(ctx, []way{raw, {name: name, do: c.all.one, wait: c.removed(ctx)}}, o.batch)
		return err
	})
}

// lookDirect is look for containers that were started directly.
func (c *cluster) lookDirect() (warm map[string]bool, others int, err error) {
	dirs, err := direct.Containers(*c.direct, c.Cluster, "*")
	warm = map[string]bool{}
	for _, dir := range dirs {
		if _, err := os.Stat(filepath.Join(dir, "pid")); err == nil && strings.HasPrefix(filepath.Base(dir), "parked-") {
			warm[dir] = true
		} else {
			others++
		}
	}
	return warm, others, err
}

// leftDirect returns an error if the machine has more mounts, cgroups, processes or files of containers than
// those of the cluster's warm ones. No other cluster may start containers directly meanwhile.
func (c *cluster) leftDirect() error {
	dirs, err := direct.Containers(*c.direct, c.Cluster, "*")
	if err != nil {
		return err
	}
	var left []string
	homes := filepath.Join(c.direct.DockerRootDir, "ecs-direct@"+c.Cluster+"@*")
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
