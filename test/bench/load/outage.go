package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/internal/task"
	"ecs/ops/devcluster"
	"ecs/proto/api"
)

const (
	// afterKill is how long the load goes on after the leader was killed. By then the next leader has
	// declared every agent lost that has not come back.
	afterKill = 5*time.Second + task.DefaultLease + task.LeaseMargin
	// pauseFor outlasts the leases of the agents, and their connections.
	pauseFor = 20 * time.Second
)

// failover is what the loss of the leader at full load has cost.
type failover struct {
	PerSec  float64 `json:"per_second"` // from 2 s before the kill on
	Slowest float64 `json:"slowest_task_s"`
}

// outage is how a cluster has recovered from a pause of all its control nodes.
type outage struct {
	Back  float64 `json:"back_s"` // from the end of the pause until all agents had registered again
	Tasks int     `json:"long_tasks"`
}

// killLeader kills the leader at full load, while a tenth of the agents also run a long task with the
// shortest lease. joined are the agents as they have registered. A lost agent or attempt is an error.
func (p *plane) killLeader(ctx context.Context, joined []api.Node, o options) (f failover, err error) {
	if p.status, err = p.currentStatus(ctx); err != nil {
		return f, err
	}
	leader, profiles := p.leader(), o.profile(p.status)
	client, err := p.status.Client()
	if err != nil {
		return f, err
	}
	defer client.Close()
	// On shared cores the one process of all agents waits for seconds, which no real agent would.
	undo, err := p.separate()
	if err != nil {
		return f, err
	}
	defer undo()
	sleepers, err := startSleepers(ctx, client, max(1, len(joined)/10), task.DefaultLease)
	if err != nil {
		return f, err
	}
	// A load balancer would stop sending requests to the killed node.
	others := slices.DeleteFunc(slices.Clone(p.status.Endpoints), func(e string) bool { return e == leader.HTTP })
	c := newCaller(p.status, others, fakeTask)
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
	if err == nil {
		delete(profiles.sources, leader.Name+"-leader")
		err = profiles.take(ctx, func(time.Duration) error { return nil }) // the load is running already
	}
	if err := errors.Join(err, load.Wait()); err != nil {
		return f, err
	}
	interrupted, err := endSleepers(ctx, client, sleepers)
	if err != nil {
		return f, err
	}
	interrupted += int(c.repeated.Load())
	if err = p.keeps(ctx, joined); interrupted > 0 {
		err = errors.Join(err, fmt.Errorf("%d attempts were interrupted", interrupted))
	}
	return f, err
}

// pauseControls stops the control nodes that are left, while a tenth of the agents run a long task with its
// default lease. Afterwards all agents have to connect and to register at once.
func (p *plane) pauseControls(ctx context.Context, joined []api.Node) (*outage, error) {
	client, err := p.status.Client()
	if err != nil {
		return nil, err
	}
	defer client.Close()
	sleepers, err := startSleepers(ctx, client, max(1, len(joined)/10), 0)
	if err != nil {
		return nil, err
	}
	if p.status, err = p.currentStatus(ctx); err != nil {
		return nil, err
	}
	signal := func(s syscall.Signal) (err error) {
		for _, n := range p.status.Nodes {
			if n.PID > 0 {
				err = errors.Join(err, syscall.Kill(n.PID, s))
			}
		}
		return err
	}
	if err := errors.Join(signal(syscall.SIGSTOP), pause(ctx, pauseFor), signal(syscall.SIGCONT)); err != nil {
		return nil, err
	}
	continued, newest := time.Now(), slices.MaxFunc(joined, func(a, b api.Node) int { return cmp.Compare(a.Epoch, b.Epoch) }).Epoch
	if err := agentsReady(ctx, p.status, len(joined), newest); err != nil {
		return nil, fmt.Errorf("after a pause of the control nodes: %w", err)
	}
	out := &outage{Back: time.Since(continued).Seconds(), Tasks: len(sleepers)}
	interrupted, err := endSleepers(ctx, client, sleepers)
	if err == nil && interrupted > 0 {
		err = fmt.Errorf("a pause of the control nodes has interrupted %d of %d long tasks", interrupted, len(sleepers))
	}
	return out, err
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

// startSleepers starts tasks of hours, and returns their IDs. A lease of 0 is the default.
func startSleepers(ctx context.Context, client *api.Client, n int, lease time.Duration) ([]string, error) {
	ids := make([]string, n)
	var all errgroup.Group
	all.SetLimit(32)
	for i := range ids {
		all.Go(func() error {
			t, err := client.Submit(ctx, api.TaskRequest{Image: "fake:1", Command: []string{"sleep", "5h"},
				Timeouts: api.Timeouts{Run: api.Duration(6 * time.Hour)}, Lease: api.Duration(lease)}, api.SubmitOptions{})
			if err == nil {
				ids[i] = t.ID
			}
			return err
		})
	}
	return ids, all.Wait()
}

// endSleepers cancels the tasks, and returns how many were no longer in their first attempt.
func endSleepers(ctx context.Context, client *api.Client, ids []string) (interrupted int, err error) {
	for _, id := range ids {
		t, err := client.Get(ctx, id)
		if err != nil {
			return 0, err
		}
		if len(t.Attempts) != 1 || t.Attempts[0].Outcome != "" {
			interrupted++
		}
		if _, err := client.Cancel(ctx, id); err != nil {
			return 0, err
		}
	}
	return interrupted, nil
}

// keeps returns an error if one of the agents was lost since they had joined.
func (p *plane) keeps(ctx context.Context, joined []api.Node) error {
	now, err := p.nodes(ctx)
	if lost := lostAgents(joined, now); err == nil && lost > 0 {
		err = fmt.Errorf("%d of %d agents were lost", lost, len(joined))
	}
	return err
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
