package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/proto/api"
	"ecs/test/chaos/check"
	"ecs/test/chaos/procs"
)

const (
	// fewRecords is max_finished in a run with batches. It also limits how many detached tasks
	// the cluster accepts, so such a run has only batches.
	fewRecords = 20
	batchItems = 5 * fewRecords
	// batchWithin is how long a batch may take after the last fault.
	batchWithin = 3 * time.Minute
)

// batchKind says what the items of a batch leave.
type batchKind struct {
	mostBytes int
	file      bool
}

// batchKinds have output that fits into the record, output that mostly does not, and files.
var batchKinds = []batchKind{{mostBytes: 1000}, {mostBytes: len(longestOutput)}, {mostBytes: len(longestOutput), file: true}}

// batchWork is clients that submit detached batches, and read no result before the end of the run.
type batchWork struct {
	c   *cluster
	mu  sync.Mutex
	all []check.Batch
}

// finishedItems returns the number of items in the batches that have ended.
func (w *batchWork) finishedItems() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.all) * batchItems
}

// run keeps one batch of each kind running until working ends, and then waits for the last ones.
func (w *batchWork) run(ctx, working context.Context, seed uint64) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var clients sync.WaitGroup
	for i, kind := range batchKinds {
		rng := rand.New(rand.NewPCG(seed, uint64(3000+i)))
		clients.Go(func() {
			for n := 0; working.Err() == nil; n++ {
				b := w.one(ctx, rng, kind, fmt.Sprintf("b%d-%d", i, n))
				w.mu.Lock()
				w.all = append(w.all, b)
				w.mu.Unlock()
			}
		})
	}
	<-working.Done()
	defer time.AfterFunc(batchWithin, cancel).Stop()
	clients.Wait()
}

// one submits a batch through any control node, and waits for its end.
func (w *batchWork) one(ctx context.Context, rng *rand.Rand, kind batchKind, key string) (b check.Batch) {
	request := api.BatchRequest{Parallel: 8}
	request.Task = patient(api.TaskRequest{Image: "chaos/beat:1", Command: []string{"beat"}})
	var items []api.BatchItem
	for range batchItems {
		want := check.Task{Exit: rng.IntN(8) / 7, Stdout: longestOutput[:rng.IntN(kind.mostBytes)]}
		if kind.file {
			request.Task.Outputs, want.File = []string{procs.File}, want.Stdout
		}
		b.Items = append(b.Items, want)
		items = append(items, api.BatchItem{Args: []string{fmt.Sprint(100+rng.IntN(900), "ms"), fmt.Sprint(want.Exit), fmt.Sprint(len(want.Stdout))}})
	}
	var err error
	if b.ID, err = w.c.runBatch(ctx, request, items, key); err != nil {
		b.Err = err.Error()
	}
	return b
}

// patient returns a task that does not fail because it has too few retries, or because a clock has jumped.
func patient(t api.TaskRequest) api.TaskRequest {
	t.Retry = api.Retry{Infrastructure: new(10)}
	t.Timeouts.Queue = api.Duration((mostJump + 1) * time.Hour)
	return t
}

// runBatch submits a batch with an idempotency key, waits for its end, and returns its ID.
func (c *cluster) runBatch(ctx context.Context, r api.BatchRequest, items []api.BatchItem, key string) (string, error) {
	var id string
	err := c.throughAny(ctx, "the end of the batch "+key, func(ctx context.Context, client *api.Client) (bool, error) {
		if id != "" {
			got, err := client.Batch(ctx, id, second)
			return err == nil && got.Finished(), err
		}
		got, err := client.SubmitBatch(ctx, r, items, key)
		if err == nil {
			id = got.ID
		}
		return false, err
	})
	return id, err
}

// throughAny repeats a call on the control nodes in turn, until the call reports done without an error, or ctx ends.
func (c *cluster) throughAny(
	ctx context.Context, what string, call func(context.Context, *api.Client) (done bool, err error),
) error {
	var failed error
	turn := rand.IntN(len(controlZones))
	late := until(ctx, what, func() (done bool) {
		ctx, cancel := context.WithTimeout(ctx, callWithin)
		defer cancel()
		turn++
		done, failed = call(ctx, c.controls()[turn%len(controlZones)].client)
		return done && failed == nil
	})
	return errors.Join(late, failed)
}

// read reads every result with its output and its file. The control nodes take turns.
func (w *batchWork) read(ctx context.Context) (*check.Batches, error) {
	seen := &check.Batches{All: w.all}
	info, err := w.c.nodes[0].client.Cluster(ctx)
	if err != nil {
		return seen, err
	}
	seen.Records = info.Tasks.Finished
	var readers errgroup.Group
	readers.SetLimit(readsAtOnce)
	for i := range seen.All {
		readers.Go(func() error {
			if b := &seen.All[i]; b.Err == "" {
				readBatch(ctx, w.c.controls()[i/len(batchKinds)%len(controlZones)], b)
			}
			return nil
		})
	}
	return seen, readers.Wait()
}

func readBatch(ctx context.Context, n *node, b *check.Batch) {
	ctx, cancel := context.WithTimeout(ctx, batchWithin)
	defer cancel()
	for r, err := range n.client.FollowBatch(ctx, b.ID, api.ResultOptions{MaxInline: new(api.Size(0))}) {
		if err != nil {
			b.Err = err.Error()
			return
		}
		got := check.Result{Index: r.Index, Forgotten: r.Forgotten,
			Record: recordOf(&api.Task{ID: r.Task, Outcome: r.Outcome, ExitCode: r.ExitCode, Stdout: r.Stdout, Outputs: r.Outputs, Stored: r.Stored})}
		within := outputWithin
		if got.Stored == check.NotStored {
			within = second // the read would wait long for an agent
		}
		reading, cancel := context.WithTimeout(ctx, within)
		got.Reads = append(got.Reads, fetch(reading, n, got.Record, api.Stdout))
		if b.Items[0].File != nil {
			got.Reads = append(got.Reads, fetchFile(reading, n, got.Record))
		}
		cancel()
		b.Results = append(b.Results, got)
	}
}
