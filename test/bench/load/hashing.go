package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"ecs/control/state"
	"ecs/ops/devcluster"
	"ecs/proto/api"
)

const (
	hashingInFlight = 64
	// hashingPause is the time between comparisons. It is about as long as one takes, so that both
	// rates are measured equally long, and in turn.
	hashingPause = 20 * time.Second
)

// hashing is the rate of the control nodes alone while all three hash their state, and in between.
type hashing struct {
	Records     int     `json:"records"`
	Comparisons int     `json:"comparisons"`
	Seconds     float64 `json:"seconds_each"`
	During      float64 `json:"per_second_during"`
	Between     float64 `json:"per_second_between"`
}

func (h *hashing) print(w io.Writer) {
	fmt.Fprintf(w, "Hashing %d records on three control nodes takes about %.0f s (%d comparisons).\n", h.Records, h.Seconds, h.Comparisons)
	fmt.Fprintf(w, "Tasks per second: %.0f meanwhile, %.0f in between; ratio %.3f\n\n", h.During, h.Between, h.During/h.Between)
}

// stretch is about a second of load, with the log's index at its end.
type stretch struct {
	tasks   int
	took    time.Duration
	applied uint64
}

// measureHashing compares the throughput while all control nodes hash their state with the throughput in between. It
// keeps 64 tasks in flight on a cluster with 100,000 finished tasks, and pauses for 20 s between 12 comparisons.
func measureHashing(ctx context.Context, o options) (*hashing, error) {
	o.compareInterval = hashingPause
	p, err := startPlane(ctx, o, o.port+100)
	if err != nil {
		return nil, err
	}
	defer p.stop()
	defer devcluster.WaitTurns()() // as for all clusters here
	caller := newCaller(p.status, p.status.Endpoints, fakeTask)
	defer caller.close()
	client, err := api.New(p.status.Endpoints[:1], p.status.Key, p.status.Secret, api.WithRoots(p.status.Roots()))
	if err != nil {
		return nil, err
	}
	var between, during stretch
	result, last := new(hashing), uint64(0)
	for full := false; result.Comparisons < 4*o.repeats; {
		cycle, info, err := untilCompared(ctx, caller, client, last)
		if err != nil {
			return nil, err
		}
		if len(info.Comparison.Equal) != len(info.Voters) {
			return nil, fmt.Errorf("the control nodes were not found equal: %+v", *info.Comparison)
		}
		last, result.Records = info.Comparison.Index, info.Tasks.Finished
		if full {
			split(cycle, last, &between, &during)
			result.Comparisons++
		}
		// The leader removes finished tasks in batches, so their number varies a little.
		full = full || info.Tasks.Finished >= state.UsualRecords*99/100
	}
	if during.tasks == 0 || between.tasks == 0 {
		return nil, errors.New("the comparisons were too short to be measured")
	}
	result.Seconds = during.took.Seconds() / float64(result.Comparisons)
	result.During, result.Between = float64(during.tasks)/during.took.Seconds(), float64(between.tasks)/between.took.Seconds()
	return result, nil
}

// untilCompared runs tasks until a comparison has ended that is newer than the one at index last.
func untilCompared(ctx context.Context, c *caller, client *api.Client, last uint64) (cycle []stretch, info *api.Cluster, err error) {
	for info == nil || info.Comparison == nil || info.Comparison.Index == last {
		times, took, err := c.closed(ctx, hashingInFlight, time.Second)
		if err == nil {
			info, err = client.Cluster(ctx)
		}
		if err != nil {
			return nil, nil, err
		}
		cycle = append(cycle, stretch{tasks: len(times), took: took, applied: info.Applied})
	}
	return cycle, info, nil
}

// split adds up the stretches before the mark and those after it. It leaves out the two in which
// the hashing began and ended.
func split(cycle []stretch, mark uint64, between, during *stretch) {
	for i, s := range cycle[:len(cycle)-1] {
		sum := between
		if s.applied >= mark {
			if sum = during; i == 0 || cycle[i-1].applied < mark {
				continue
			}
		}
		sum.tasks += s.tasks
		sum.took += s.took
	}
}
