package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/internal/task"
	"ecs/ops/devcluster"
	"ecs/proto/api"
)

const (
	// fullLoad is the number of tasks in flight with which the control nodes reach their highest rate.
	fullLoad = 512
	// afterKill is how long the load goes on after the leader was killed. By then the next leader has
	// declared every agent lost that has not come back.
	afterKill = 5*time.Second + task.DefaultLease + task.LeaseMargin
)

// scaleRun compares a large cluster with one of a tenth of its agents, and then kills the leader of the
// large one. Each run has new clusters.
type scaleRun struct {
	Small    sizedRate `json:"small"`
	Large    sizedRate `json:"large"`
	Failover failover  `json:"failover"`
}

// sizedRate is what a cluster of some size does at full load.
type sizedRate struct {
	Agents int      `json:"agents"`
	Joined float64  `json:"joined_s"` // from the start of the control nodes until all agents were ready
	PerSec float64  `json:"per_second"`
	CPU    cpuTimes `json:"cpu_ms_a_task"`
	Idle   cpuTimes `json:"idle_cpu_percent"`
	// LeaderMiB is the leader's resident memory after the load.
	LeaderMiB float64 `json:"leader_mib"`
}

// failover is what the loss of the leader at full load has cost.
type failover struct {
	// Lost are the agents that were declared lost or had to register again.
	Lost int `json:"lost_agents"`
	// Interrupted are the tasks that needed a second attempt, or ended although they should still run.
	Interrupted int     `json:"interrupted"`
	PerSec      float64 `json:"per_second"` // from 2 s before the kill on
	Slowest     float64 `json:"slowest_task_s"`
}

// measureScale returns the runs that have finished, also with an error. A lost agent or attempt is an error.
func measureScale(ctx context.Context, o options) (runs []scaleRun, err error) {
	defer devcluster.WaitTurns()() // as for all clusters here
	for range o.scaleRuns {
		var run scaleRun
		if run.Small, err = rateWith(ctx, o, max(1, o.scaleAgents/10), nil); err != nil {
			return runs, err
		}
		if run.Large, err = rateWith(ctx, o, o.scaleAgents, &run.Failover); err != nil {
			return runs, err
		}
		fmt.Fprintf(os.Stderr, "bench: %+v\n", run)
		runs = append(runs, run)
	}
	return runs, nil
}

// rateWith measures a new cluster. If killed is not nil, it then kills the leader and stores the effects there.
func rateWith(ctx context.Context, o options, agents int, killed *failover) (r sizedRate, err error) {
	o.agents = agents
	p, err := startPlane(ctx, o, o.port+100)
	if err != nil {
		return r, err
	}
	defer p.stop()
	defer func() { err = p.explain(err) }()
	r = sizedRate{Agents: agents, Joined: time.Since(p.began).Seconds()}
	nodes, err := p.nodes(ctx)
	if err != nil {
		return r, err
	}
	c := newCaller(p.status.Endpoints, p.status.Key, p.status.Secret, fakeTask)
	defer c.close()
	if _, _, err := c.closed(ctx, fullLoad, o.warmup); err != nil {
		return r, err
	}
	meter := cpuMeter{status: p.status, agents: p.agents}
	before := meter.read()
	times, took, err := c.closed(ctx, fullLoad, o.span*time.Duration(o.repeats))
	if err != nil {
		return r, err
	}
	r.PerSec, r.CPU, r.LeaderMiB = float64(len(times))/took.Seconds(), meter.since(before, len(times)), residentMiB(p.leader().PID)
	if r.Idle, err = meter.idle(ctx, 2*task.Heartbeat); err != nil || killed == nil {
		return r, err
	}
	if err := o.profile(p.status).take(ctx, func(span time.Duration) error {
		_, _, err := c.closed(ctx, fullLoad, span)
		return err
	}); err != nil {
		return r, err
	}
	*killed, err = p.killLeader(ctx, nodes)
	killed.Interrupted += int(c.repeated.Load())
	if err == nil && killed.Lost+killed.Interrupted > 0 {
		err = fmt.Errorf("%d of %d agents were lost, and %d attempts were interrupted", killed.Lost, agents, killed.Interrupted)
	}
	return r, err
}

func (p *plane) leader() devcluster.Node {
	return p.status.Nodes[slices.IndexFunc(p.status.Nodes, func(n devcluster.Node) bool { return n.Leader })]
}

func (p *plane) nodes(ctx context.Context) ([]api.Node, error) {
	client, err := p.status.Client()
	if err != nil {
		return nil, err
	}
	defer client.Close()
	return client.Nodes(ctx)
}

// killLeader kills the leader at full load, while a tenth of the agents also run a long task with the
// shortest lease. joined are the agents as they have registered.
func (p *plane) killLeader(ctx context.Context, joined []api.Node) (f failover, err error) {
	if p.status, err = p.currentStatus(ctx); err != nil {
		return f, err
	}
	leader := p.leader()
	client, err := p.status.Client()
	if err != nil {
		return f, err
	}
	defer client.Close()
	sleepers, err := startSleepers(ctx, client, max(1, len(joined)/10))
	if err != nil {
		return f, err
	}
	// A load balancer would stop sending requests to the killed node.
	others := slices.DeleteFunc(slices.Clone(p.status.Endpoints), func(e string) bool { return e == leader.HTTP })
	c := newCaller(others, p.status.Key, p.status.Secret, fakeTask)
	defer c.close()
	const beforeKill = 2 * time.Second
	var load errgroup.Group
	load.Go(func() error {
		times, took, err := c.closed(ctx, fullLoad, beforeKill+afterKill)
		f.PerSec, f.Slowest = float64(len(times))/took.Seconds(), at(times, 1)/1000
		return err
	})
	if err = pause(ctx, beforeKill); err == nil {
		err = syscall.Kill(leader.PID, syscall.SIGKILL)
	}
	if err := errors.Join(err, load.Wait()); err != nil {
		return f, err
	}
	f.Interrupted = int(c.repeated.Load())
	for _, id := range sleepers {
		t, err := client.Get(ctx, id)
		if err != nil {
			return f, err
		}
		if len(t.Attempts) != 1 || t.Attempts[0].Outcome != "" {
			f.Interrupted++
		}
	}
	now, err := client.Nodes(ctx)
	f.Lost = lostAgents(joined, now)
	return f, err
}

// currentStatus reads again which node leads. After an error it returns the old status.
func (p *plane) currentStatus(ctx context.Context) (*devcluster.Status, error) {
	now, err := devcluster.ReadStatus(ctx, p.status.Dir)
	if err == nil && !slices.ContainsFunc(now.Nodes, func(n devcluster.Node) bool { return n.Leader }) {
		err = errors.New("the cluster has no leader")
	}
	if err != nil {
		return p.status, err
	}
	return now, nil
}

// startSleepers starts tasks that outlast the measurement, and returns their IDs.
func startSleepers(ctx context.Context, client *api.Client, n int) ([]string, error) {
	ids := make([]string, n)
	var all errgroup.Group
	all.SetLimit(32)
	for i := range ids {
		all.Go(func() error {
			t, err := client.Submit(ctx, api.TaskRequest{Image: "fake:1", Command: []string{"sleep", "4m"}, Lease: api.Duration(task.DefaultLease)}, api.SubmitOptions{})
			if err == nil {
				ids[i] = t.ID
			}
			return err
		})
	}
	return ids, all.Wait()
}

// lostAgents counts the agents that are no longer ready with the registration that they had.
func lostAgents(before, now []api.Node) int {
	epochs := make(map[string]uint64, len(now))
	for _, n := range now {
		if n.Status == "ready" {
			epochs[n.ID] = n.Epoch
		}
	}
	lost := 0
	for _, n := range before {
		if epochs[n.ID] != n.Epoch {
			lost++
		}
	}
	return lost
}

func printScale(w *strings.Builder, runs []scaleRun) {
	small, large := runs[0].Small.Agents, runs[0].Large.Agents
	fmt.Fprintf(w, "%d and %d agents without containers, %d tasks in flight; then the leader of the larger cluster is killed\n\n", small, large, fullLoad)
	t := newTable(w, "run", fmt.Sprintf("tasks/s with %d", small), fmt.Sprintf("with %d", large), "ratio", "lost agents", "interrupted attempts", "tasks/s with the kill", "slowest task s")
	var ratios []float64
	for i, r := range runs {
		f := r.Failover
		ratios = append(ratios, r.Large.PerSec/r.Small.PerSec)
		t.row("%d\t%.0f\t%.0f\t%.2f\t%d\t%d\t%.0f\t%.1f", i+1, r.Small.PerSec, r.Large.PerSec, ratios[i], f.Lost, f.Interrupted, f.PerSec, f.Slowest)
	}
	slices.Sort(ratios)
	t.row("median\t\t\t%.2f\t\t\t\t", at(ratios, 0.5))
	t.end()
	for _, r := range []sizedRate{runs[len(runs)-1].Small, runs[len(runs)-1].Large} {
		fmt.Fprintf(w, "%d agents: ready after %.1f s; the leader has %.0f MiB; CPU a task, ms: %s; idle, percent of a core: %s\n", r.Agents, r.Joined, r.LeaderMiB, r.CPU, r.Idle)
	}
	fmt.Fprintln(w)
}
