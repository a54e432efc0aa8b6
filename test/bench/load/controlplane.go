package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"ecs/internal/task"
	"ecs/ops/devcluster"
	"ecs/test/bench/load/fleet"
)

// fleetCommand, as the first argument, starts the agents for the benchmark of the control
// nodes in a separate process.
const fleetCommand = "fleet"

// controlPlane is the result for the control nodes alone: real processes with their log
// on disk, and agents without containers.
type controlPlane struct {
	Agents int `json:"agents"`
	// Closed are runs with a constant number of tasks in flight.
	Closed []closedRun `json:"closed"`
	// CPU is the CPU time per task in the runs with the most tasks in flight, in
	// milliseconds. On a shared machine it is more meaningful than the rate.
	CPU cpuTimes `json:"cpu_ms_a_task"`
	// Idle is the CPU time of the same processes without tasks, in percent of a core.
	Idle cpuTimes `json:"idle_cpu_percent"`
	// Half is an open run at half the highest rate.
	Half openRun `json:"half"`
	// Plain is the rate of Raft alone, in entries instead of tasks.
	Plain []closedRun `json:"plain_raft,omitempty"`
	// PlainRested is the duration of a single entry after a pause. A task waits for
	// taskEntries of them.
	PlainRested *row `json:"plain_raft_rested,omitempty"`
}

type closedRun struct {
	InFlight int     `json:"in_flight"`
	Tasks    int     `json:"tasks"`
	PerSec   float64 `json:"per_second"` // median of the repeats
	Lowest   float64 `json:"lowest"`
	Highest  float64 `json:"highest"`
	P50      float64 `json:"p50_ms"` // over all repeats, like P99
	P99      float64 `json:"p99_ms"`
	// Parts is the average duration of each step of a task, in milliseconds.
	Parts map[string]float64 `json:"parts_ms,omitempty"`
}

// taskEntries is the number of commands of a task that finishes within half a second: one
// for its submission and placement, one for its result.
const taskEntries = 2

type openRun struct {
	PerSec float64 `json:"per_second"`
	P50    float64 `json:"p50_ms"` // from the planned start of each task
	P90    float64 `json:"p90_ms"`
	P99    float64 `json:"p99_ms"`
}

type cpuTimes struct {
	Leader    float64 `json:"leader"`
	Followers float64 `json:"followers"` // all of them together
	Agents    float64 `json:"agents"`
	Callers   float64 `json:"callers"`
}

// String formats the times for the report.
func (c cpuTimes) String() string {
	return fmt.Sprintf("leader %.3f, followers %.3f, agents %.3f, callers %.3f", c.Leader, c.Followers, c.Agents, c.Callers)
}

// cpuMeter reads the CPU time of the processes that work on tasks.
type cpuMeter struct {
	status *devcluster.Status
	agents int
}

func (m cpuMeter) read() (c cpuTimes) {
	for _, n := range m.status.Nodes {
		if n.Leader {
			c.Leader += cpuSeconds(n.PID)
		} else {
			c.Followers += cpuSeconds(n.PID)
		}
	}
	c.Agents, c.Callers = cpuSeconds(m.agents), cpuSeconds(os.Getpid())
	return c
}

// since returns the CPU time since before, divided by the number of tasks.
func (m cpuMeter) since(before cpuTimes, tasks int) cpuTimes {
	now, each := m.read(), 1000/float64(max(1, tasks))
	return cpuTimes{Leader: (now.Leader - before.Leader) * each, Followers: (now.Followers - before.Followers) * each,
		Agents: (now.Agents - before.Agents) * each, Callers: (now.Callers - before.Callers) * each}
}

// idle returns the CPU usage in percent of a core without requests.
func (m cpuMeter) idle(ctx context.Context, span time.Duration) (cpuTimes, error) {
	before, began := m.read(), time.Now()
	select {
	case <-time.After(span):
	case <-ctx.Done():
		return cpuTimes{}, ctx.Err()
	}
	// 0.01 s per second is 1%.
	return m.since(before, int(10*time.Since(began).Seconds())), nil
}

// plane is a cluster of three control nodes and agents without containers.
type plane struct {
	status *devcluster.Status
	agents int // the process of the agents
	began  time.Time
	stop   func()
}

// startPlane starts the processes. The control nodes use the port and the next ones.
func startPlane(ctx context.Context, o options, port int) (*plane, error) {
	dir, err := os.MkdirTemp("", "ecs-bench-")
	if err != nil {
		return nil, err
	}
	p := &plane{began: time.Now(), stop: func() { _ = os.RemoveAll(dir) }} // what is left is in the system's directory for such files
	settings := o.installation()
	settings.Agents, settings.HTTPPort, settings.Debug, settings.CompareInterval = devcluster.NoAgents, port, true, o.compareInterval
	if p.status, err = startNodes(ctx, dir, settings); err != nil {
		p.stop()
		return nil, err
	}
	p.before(func() {
		if err := devcluster.Down(context.WithoutCancel(ctx), p.status.Dir); err != nil {
			warn("end the control plane: %v", err)
		}
	})
	agents, stop, err := startFleet(ctx, p.status, o)
	if err != nil {
		p.stop()
		return nil, err
	}
	p.agents = agents
	p.before(stop)
	if err := agentsReady(ctx, p.status, o.agents, 0); err != nil {
		defer p.stop()
		return nil, p.explain(err)
	}
	return p, nil
}

// before adds what stop has to do first.
func (p *plane) before(first func()) {
	then := p.stop
	p.stop = func() { first(); then() }
}

func measureControlPlane(ctx context.Context, o options) (_ *controlPlane, err error) {
	p, err := startPlane(ctx, o, o.port+100)
	if err != nil {
		return nil, err
	}
	defer p.stop()
	defer func() { err = p.explain(err) }()
	status, meter := p.status, cpuMeter{status: p.status, agents: p.agents}
	defer devcluster.WaitTurns()() // as for all clusters here
	caller := newCaller(status, status.Endpoints, fakeTask)
	defer caller.close()
	profiles := o.profile(status)
	result := &controlPlane{Agents: o.agents}
	if result.Idle, err = meter.idle(ctx, o.span); err != nil {
		return nil, err
	}
	if _, _, err := caller.closed(ctx, 64, o.warmup); err != nil {
		return nil, err
	}
	for _, inFlight := range o.inFlight {
		before := meter.read()
		run, err := closedRuns(ctx, caller, inFlight, o)
		if err != nil {
			return nil, err
		}
		result.CPU = meter.since(before, run.Tasks)
		result.Closed = append(result.Closed, run)
	}
	if err := profiles.take(ctx, func(span time.Duration) error {
		_, _, err := caller.closed(ctx, fullLoad, span)
		return err
	}); err != nil {
		return nil, err
	}
	best := slices.MaxFunc(result.Closed, func(a, b closedRun) int { return int(a.PerSec - b.PerSec) })
	result.Half.PerSec = best.PerSec / 2
	times, err := caller.open(ctx, result.Half.PerSec, o.span*time.Duration(o.repeats))
	if err != nil {
		return nil, err
	}
	result.Half.P50, result.Half.P90, result.Half.P99 = at(times, 0.5), at(times, 0.9), at(times, 0.99)
	return result, nil
}

func closedRuns(ctx context.Context, c *caller, inFlight int, o options) (closedRun, error) {
	run := closedRun{InFlight: inFlight}
	var rates, all []float64
	c.timings() // reset
	for range o.repeats {
		times, took, err := c.closed(ctx, inFlight, o.span)
		if err != nil {
			return run, err
		}
		rates = append(rates, float64(len(times))/took.Seconds())
		all = append(all, times...)
	}
	slices.Sort(rates)
	slices.Sort(all)
	n := len(rates)
	run.Lowest, run.PerSec, run.Highest = rates[0], (rates[(n-1)/2]+rates[n/2])/2, rates[n-1]
	run.Parts = c.timings()
	run.Tasks, run.P50, run.P99 = len(all), at(all, 0.5), at(all, 0.99)
	return run, nil
}

// memoryDir holds the spools of 200 machines, so that they do not use the disk to which
// the control nodes write their log.
const memoryDir = "/dev/shm"

// startFleet starts the agents' process. stop ends it and waits for it.
func startFleet(ctx context.Context, status *devcluster.Status, o options) (pid int, stop func(), err error) {
	self, err := os.Executable()
	if err != nil {
		return 0, nil, err
	}
	cfg := fleet.Config{ClusterDir: status.Dir, Agents: o.agents, Zones: []string{"a", "b", "c"},
		Capacity: task.Capacity{MilliCPU: 4000, Memory: 8 << 30}, Debug: o.fleetDebug(), Watches: o.fleetWatches}
	if info, err := os.Stat(memoryDir); err == nil && info.IsDir() {
		cfg.Dir = memoryDir
	}
	for _, n := range status.Nodes {
		cfg.Controls = append(cfg.Controls, n.RPC)
	}
	text, err := json.Marshal(cfg)
	if err != nil {
		return 0, nil, err
	}
	cmd := exec.CommandContext(ctx, self, fleetCommand, string(text))
	cmd.Stderr = os.Stderr
	cmd.Env = os.Environ()
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	if err := devcluster.StartAmong(len(status.Nodes)+2, cmd); err != nil { // plus the agents and this process
		return 0, nil, fmt.Errorf("start the agents: %w", err)
	}
	return cmd.Process.Pid, func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // if this fails it has ended already
		_ = cmd.Wait()                          // its exit status does not matter
	}, nil
}

// runFleet is the main function of that process.
func runFleet(ctx context.Context, text string) error {
	var cfg fleet.Config
	if err := json.Unmarshal([]byte(text), &cfg); err != nil {
		return err
	}
	return fleet.Run(ctx, cfg)
}

// agentsReady waits until so many agents are ready in an epoch after the given one.
func agentsReady(ctx context.Context, status *devcluster.Status, want int, after uint64) error {
	client, err := status.Client()
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		nodes, err := client.Nodes(ctx)
		if err != nil {
			return fmt.Errorf("wait for %d agents: %w", want, err)
		}
		ready := 0
		for _, n := range nodes {
			if n.Status == "ready" && n.Epoch > after {
				ready++
			}
		}
		if ready == want {
			return nil
		}
		select {
		case <-time.After(200*time.Millisecond + time.Duration(want)*time.Millisecond/2): // a long list takes the CPU from the agents
		case <-ctx.Done():
			return errors.Join(fmt.Errorf("%d of %d agents are ready", ready, want), ctx.Err())
		}
	}
}

func (c *controlPlane) print(w *strings.Builder) {
	fmt.Fprintf(w, "control plane alone: 3 control nodes, %d agents without containers; tasks that a majority has on disk\n\n", c.Agents)
	t := newTable(w, "in flight", "tasks/s", "lowest", "highest", "p50 ms", "p99 ms", "plain Raft's entries/s", "p50 ms", "p99 ms", "commands to plain")
	for i, r := range c.Closed {
		plain, ratio := "\t\t", ""
		if i < len(c.Plain) {
			p := c.Plain[i]
			plain = fmt.Sprintf("%.0f\t%.2f\t%.2f", p.PerSec, p.P50, p.P99)
			ratio = fmt.Sprintf("%.2f", taskEntries*r.PerSec/p.PerSec)
		}
		t.row("%d\t%.0f\t%.0f\t%.0f\t%.2f\t%.2f\t%s\t%s", r.InFlight, r.PerSec, r.Lowest, r.Highest, r.P50, r.P99, plain, ratio)
	}
	t.row("at half the highest\t%.0f\t\t\t%.2f\t%.2f\t\t\t\t", c.Half.PerSec, c.Half.P50, c.Half.P99)
	t.end()
	if r := c.PlainRested; r != nil {
		fmt.Fprintf(w, "%s after a rest of %s, ms: p50 %.2f, p99 %.2f; a task waits for %d\n", r.Name, restBefore, r.P50, r.P99, taskEntries)
	}
	fmt.Fprintf(w, "idle, percent of a core: leader %.1f, followers %.1f, agents %.1f\n", c.Idle.Leader, c.Idle.Followers, c.Idle.Agents)
	for _, r := range c.Closed {
		fmt.Fprintf(w, "%d in flight, mean ms:", r.InFlight)
		for _, name := range slices.Sorted(maps.Keys(r.Parts)) {
			fmt.Fprintf(w, " %s %.1f", name, r.Parts[name])
		}
		fmt.Fprintln(w)
	}
	fmt.Fprintf(w, "CPU a task, ms: %s\n\n", c.CPU)
}
