package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/client"

	"ecs/ops/devcluster"
	"ecs/ops/package/shipped"
	"ecs/proto/api"
	"ecs/test/harness/leftovers"
	"ecs/test/images"
)

// cluster is a dev cluster with 3 control nodes and 3 agents on this machine, with real
// containers.
type cluster struct {
	*devcluster.Status
	engine           *client.Client
	leader, follower *caller
	all              *caller
	pool             pool
	api              *api.Client // for calls that are not measured
	info             system.Info // of the engine
	machine          *leftovers.Machine
}

// ownStore, as the object store of a cluster, stands for a directory that is removed with the cluster.
const ownStore = "own"

// installation returns the settings of a new installation with TLS, an object store and one agent, as a machine has.
func (o options) installation() devcluster.Options {
	return o.withAgents(1, shipped.Runtime, shipped.WarmCount)
}

// withAgents is installation with other agents.
func (o options) withAgents(count int, runtime string, warm int) devcluster.Options {
	return devcluster.Options{HTTPPort: o.port, Binaries: o.bin, TLS: true, ObjectStore: ownStore, Agents: count, Runtime: runtime, WarmCount: warm}
}

// startNodes starts a cluster below dir.
func startNodes(ctx context.Context, dir string, o devcluster.Options) (_ *devcluster.Status, err error) {
	if o.Dir = filepath.Join(dir, "dev"); o.ObjectStore == ownStore {
		if o.ObjectStore, err = devcluster.OwnStore(o.Dir); err != nil {
			return nil, err
		}
	}
	return devcluster.Up(ctx, o)
}

func up(ctx context.Context, dir string, engine *client.Client, o devcluster.Options) (*cluster, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	info, err := engine.Info(ctx)
	if err != nil {
		return nil, err
	}
	status, err := startNodes(ctx, dir, o)
	if err != nil {
		return nil, err
	}
	c := &cluster{Status: status, engine: engine, info: info, all: busybox(status, status.Endpoints...)}
	for _, n := range status.Nodes {
		switch {
		case n.Role == "control" && n.Leader:
			c.leader = busybox(status, n.HTTP)
		case n.Role == "control":
			c.follower = busybox(status, n.HTTP)
		}
	}
	if c.leader == nil || c.follower == nil {
		c.down(ctx)
		return nil, fmt.Errorf("no leader or no follower in %+v", status.Nodes)
	}
	c.machine = &leftovers.Machine{Cluster: c.Cluster, CgroupParent: "ecs", DataDirs: filepath.Join(c.Dir, "*", "data")}
	if c.api, err = status.Client(); err == nil {
		err = c.machine.Begin(ctx, engine)
	}
	if err != nil {
		c.down(ctx)
		return nil, err
	}
	return c, nil
}

func busybox(status *devcluster.Status, endpoints ...string) *caller {
	return newCaller(status, endpoints, `{"image":"`+images.Busybox+`","command":["echo","hi"]}`)
}

func (c *cluster) down(ctx context.Context) {
	for _, calls := range []*caller{c.leader, c.follower, c.all} {
		if calls != nil {
			calls.close()
		}
	}
	if c.api != nil {
		c.api.Close()
	}
	if err := devcluster.Down(context.WithoutCancel(ctx), c.Dir); err != nil {
		warn("end the cluster: %v", err)
	}
}

// ways returns the ways to run a task with ECS. Each is a row of every table.
func (c *cluster) ways(ctx context.Context) []way {
	wait := c.removed(ctx, 0)
	return []way{
		c.leader.way("ECS cold, through the leader", wait),
		c.follower.way("ECS cold, through a follower", wait),
	}
}

// way runs a task with the caller.
func (c *caller) way(name string, wait func()) way {
	var last answer
	return way{name: name, wait: wait, told: func() answer { return last }, do: func(ctx context.Context) (err error) {
		last, err = c.ask(ctx)
		return err
	}}
}

// removed returns a function that waits for tidy.
func (c *cluster) removed(ctx context.Context, wantWarm int) func() {
	return func() {
		if _, err := c.tidy(ctx, wantWarm); err != nil {
			warn("wait for the removal of containers: %v", err)
		}
	}
}

// callerEnv returns the environment in which ecsctl uses the cluster.
func (c *cluster) callerEnv(home string) []string {
	return []string{"HOME=" + home, "ECS_ENDPOINT=" + strings.Join(c.Endpoints, ","), "ECS_KEY=" + c.Key, "ECS_SECRET=" + c.Secret, "ECS_CA_CERT=" + c.CACert}
}

// peakMiB returns the most resident memory that a node with the role has had.
func (c *cluster) peakMiB(role string) (peak float64) {
	for _, n := range c.Nodes {
		if n.Role == role {
			peak = max(peak, peakResidentMiB(n.PID))
		}
	}
	return peak
}

func peakResidentMiB(pid int) float64 {
	return field(fmt.Sprintf("/proc/%d/status", pid), "VmHWM: %f kB") / 1024
}
