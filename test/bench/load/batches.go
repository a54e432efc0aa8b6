package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"ecs/control/state"
	"ecs/ops/devcluster"
	"ecs/proto/api"
)

// batches compares batches of different sizes with each other, and the first one with as many
// single requests. The control nodes have cores of their own and are the bound. Each row has a new cluster.
type batches struct {
	Agents int `json:"agents"`
	// InFlight is the number of single requests at once that gave the highest rate.
	InFlight int        `json:"in_flight"`
	Single   batchRun   `json:"single"`
	Batches  []batchRun `json:"batches"`
	// Ratio is the rate of the first batch, relative to that of the single requests.
	Ratio float64 `json:"ratio"`
}

// batchRun is the cost of some tasks, from the first request until the last result has been read.
type batchRun struct {
	Tasks   int      `json:"tasks"`
	Seconds float64  `json:"seconds"`
	CPU     cpuTimes `json:"cpu_ms_a_task"`
	// LeaderMiB is how far the leader's resident memory rose at most, and LeaderPeakMiB is what it reached.
	LeaderMiB     float64 `json:"leader_mib"`
	LeaderPeakMiB float64 `json:"leader_peak_mib,omitzero"`
	// Tenths is the rate, in results per second, during each tenth of a batch.
	Tenths []float64 `json:"tenths,omitempty"`
}

func (r batchRun) perSecond() float64 { return float64(r.Tasks) / r.Seconds }

// parseSizes parses the flag -batch-items.
func parseSizes(text string) (sizes []int, err error) {
	for word := range strings.SplitSeq(text, ",") {
		n, err := strconv.Atoi(word)
		if err != nil || n < 1 || n > api.MaxBatchItems {
			return nil, fmt.Errorf("-batch-items: %q is not a number from 1 to %d", word, api.MaxBatchItems)
		}
		sizes = append(sizes, n)
	}
	return sizes, nil
}

func measureBatches(ctx context.Context, o options) (*batches, error) {
	var probes []closedRun
	_, err := onNewPlane(ctx, o, func(_ *plane, _ *api.Client, c *caller) (int, error) {
		for _, inFlight := range []int{64, 256, 512, 1024} {
			run, err := closedRuns(ctx, c, inFlight, o)
			if err != nil {
				return 0, err
			}
			probes = append(probes, run)
		}
		return 0, nil
	})
	if err != nil {
		return nil, fmt.Errorf("find the best number of single requests in flight: %w", err)
	}
	best := slices.MaxFunc(probes, func(a, b closedRun) int { return cmp.Compare(a.PerSec, b.PerSec) })
	result := &batches{Agents: o.agents, InFlight: best.InFlight}
	result.Single, err = onNewPlane(ctx, o, func(_ *plane, _ *api.Client, c *caller) (int, error) {
		// In this time, about as many tasks finish as the first batch has.
		times, _, err := c.closed(ctx, best.InFlight, time.Duration(float64(o.batchItems[0])/best.PerSec*float64(time.Second)))
		return len(times), err
	})
	if err != nil {
		return nil, fmt.Errorf("single requests: %w", err)
	}
	for _, items := range o.batchItems {
		var tenths []float64
		run, err := onNewPlane(ctx, o, func(_ *plane, client *api.Client, _ *caller) (_ int, err error) {
			tenths, err = runBatch(ctx, client, items)
			return items, err
		})
		if err != nil {
			return nil, fmt.Errorf("a batch of %d items: %w", items, err)
		}
		run.Tenths = tenths
		result.Batches = append(result.Batches, run)
	}
	if o.profiles != "" {
		if _, err := onNewPlane(ctx, o, func(p *plane, client *api.Client, _ *caller) (int, error) {
			items := o.batchItems[0]
			return items, o.profile(p.status).take(ctx, func(time.Duration) error {
				_, err := runBatch(ctx, client, items)
				return err
			})
		}); err != nil {
			return nil, fmt.Errorf("profile a batch: %w", err)
		}
	}
	result.Ratio = result.Batches[0].perSecond() / result.Single.perSecond()
	return result, nil
}

// onNewPlane starts and warms up a cluster, and measures work on it, which returns its number of tasks.
func onNewPlane(ctx context.Context, o options, work func(*plane, *api.Client, *caller) (int, error)) (batchRun, error) {
	p, err := startPlane(ctx, o, o.port+100)
	if err != nil {
		return batchRun{}, err
	}
	defer p.stop()
	defer devcluster.WaitTurns()() // as for all clusters here
	undo, err := p.separate()      // otherwise the agents take almost half of the processor time
	if err != nil {
		return batchRun{}, err
	}
	defer undo()
	caller := newCaller(p.status, p.status.Endpoints, fakeTask)
	defer caller.close()
	client, err := p.status.Client()
	if err != nil {
		return batchRun{}, err
	}
	defer client.Close()
	// Without an object store, a batch is refused unless the records of all its items fit.
	limit := map[string]*string{"max_finished": new(fmt.Sprint(2 * max(slices.Max(o.batchItems), state.UsualRecords)))}
	if _, err := client.ChangeSettings(ctx, limit); err != nil {
		return batchRun{}, err
	}
	if _, _, err := caller.closed(ctx, 64, o.warmup); err != nil {
		return batchRun{}, err
	}
	cost := p.startMeter()
	tasks, err := work(p, client, caller)
	if err != nil {
		return batchRun{}, err
	}
	run := cost(tasks)
	after, err := devcluster.ReadStatus(ctx, p.status.Dir)
	if err != nil {
		return run, err
	}
	for _, n := range after.Nodes {
		if n.Leader && n.PID != p.leaderPID() {
			warn("the leader changed during a run of %d tasks, so its figures are those of the first leader", tasks)
		}
	}
	return run, nil
}

// leaderPID returns the process of the node that was the leader at the start.
func (p *plane) leaderPID() int {
	for _, n := range p.status.Nodes {
		if n.Leader {
			return n.PID
		}
	}
	return 0
}

// startMeter returns a function that says what some tasks have cost since this call.
func (p *plane) startMeter() func(tasks int) batchRun {
	meter := cpuMeter{status: p.status, agents: p.agents}
	cpu, memory, began := meter.read(), residentMiB(p.leaderPID()), time.Now()
	return func(tasks int) batchRun {
		peak := field(fmt.Sprintf("/proc/%d/status", p.leaderPID()), "VmHWM: %f kB") / 1024
		return batchRun{Tasks: tasks, Seconds: time.Since(began).Seconds(), CPU: meter.since(cpu, tasks), LeaderMiB: peak - memory, LeaderPeakMiB: peak}
	}
}

// submitBatch submits fakeTask as a batch, in which each item has the last argument.
func submitBatch(ctx context.Context, client *api.Client, items int) (*api.Batch, error) {
	var request api.BatchRequest
	if err := json.Unmarshal([]byte(fakeTask), &request.Task); err != nil {
		return nil, err
	}
	item := api.BatchItem{Args: request.Task.Command[1:]}
	request.Task.Command = request.Task.Command[:1]
	return client.SubmitBatch(ctx, request, slices.Repeat([]api.BatchItem{item}, items), "")
}

// checkItem returns an error unless r is the whole result of fakeTask.
func checkItem(r *api.BatchResult) error {
	switch {
	case r.Forgotten:
		return errors.New("the results were read so slowly that the cluster has removed their records")
	case !r.Succeeded() || r.Stdout.Data != "hi\n":
		return fmt.Errorf("item %d: %s %s, output %+v", r.Index, r.Outcome, r.Reason, r.Stdout)
	}
	return nil
}

// runBatch submits a batch and reads all results. It returns their rate in each tenth, which does not
// include the submission.
func runBatch(ctx context.Context, client *api.Client, items int) (tenths []float64, err error) {
	batch, err := submitBatch(ctx, client, items)
	if err != nil {
		return nil, err
	}
	read, tenth, began := 0, max(1, items/10), time.Now()
	for r, err := range client.FollowBatch(ctx, batch.ID, api.ResultOptions{}) {
		if err == nil {
			err = checkItem(r)
		}
		if err != nil {
			return nil, err
		}
		if read++; read%tenth == 0 {
			tenths, began = append(tenths, math.Round(float64(tenth)/time.Since(began).Seconds())), time.Now()
		}
	}
	if read != items {
		return nil, fmt.Errorf("%d results are missing", items-read)
	}
	return tenths, nil
}

func (b *batches) print(w *strings.Builder) {
	fmt.Fprintf(w, "batches: 3 control nodes, %d agents without containers; from the first request until all results are read\n\n", b.Agents)
	t := newTable(w, "submitted as", "tasks", "tasks/s", "ms a task", "leader's growth MiB", "KiB a task", "CPU a task, ms")
	row := func(name string, r batchRun) {
		t.row("%s\t%d\t%.0f\t%.3f\t%.0f\t%.2f\t%s", name, r.Tasks, r.perSecond(), 1000/r.perSecond(), r.LeaderMiB, 1024*r.LeaderMiB/float64(r.Tasks), r.CPU)
	}
	row(fmt.Sprintf("single requests, %d in flight", b.InFlight), b.Single)
	for _, r := range b.Batches {
		row("one batch", r)
	}
	t.end()
	last := b.Batches[len(b.Batches)-1]
	fmt.Fprintf(w, "Results per second in each tenth of the batch of %d items: %.0f\n", last.Tasks, last.Tenths)
	fmt.Fprintf(w, "The first batch is %.2f times as fast as single requests; it should be at least 2.\n\n", b.Ratio)
}
