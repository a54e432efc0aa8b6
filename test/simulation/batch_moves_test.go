package simulation_test

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ecs/internal/objectstore/storetest"
	"ecs/internal/wait"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// The sleeps in this file are on the simulated clock.

// failFor limits a fault to the objects with a text in their name. The checks of the store still succeed.
func (c stored) failFor(text string, fault storetest.Fault) {
	c.store.Fail(func(ctx context.Context, operation, name string) error {
		if !strings.Contains(name, text) {
			return nil
		}
		return fault(ctx, operation, name)
	})
}

func TestARecordWaitsForItsCopyWhileTheStateHasRoom(t *testing.T) {
	withStore(t, fewRecords, func(c stored) {
		c.failFor("/stdout-", storetest.Down)
		b := startBatch(c.Cluster, filling(20_000), itemsWith(1, 12))
		b.rested()
		time.Sleep(11 * time.Minute)
		c.store.Fail(nil)
		time.Sleep(6 * time.Minute)
		c.wantAllOf(b, 20_000)
	})
}

// The record of the first item moves while its output is being copied, so it still refers to the agent.
func TestALateCopyNeitherStopsABatchNorLosesTheResult(t *testing.T) {
	withStore(t, fewRecords, func(c stored) {
		items := itemsWith(1, 130)
		items[0].Args = []string{"20000"}
		r := api.BatchRequest{Task: simulation.Script("spew"), Parallel: 1}
		r.Task.Env = []string{"LARGE=" + strings.Repeat("x", 100_000)} // each record counts as nine
		var copying atomic.Bool
		var tried sync.Map
		late := time.Now().Add(11 * time.Minute)
		c.store.Fail(func(ctx context.Context, operation, name string) error {
			output := strings.Contains(name, "/stdout-")
			if _, again := tried.LoadOrStore(name, true); output && !again && time.Now().After(late) {
				copying.Store(true)
			}
			if output || strings.Contains(name, "/results-") && !copying.Load() {
				return storetest.Down(ctx, operation, name)
			}
			return nil
		})
		b := startBatch(c.Cluster, r, items)
		c.Until(time.Hour, "the record has moved", func() bool { return len(b.inState().Moved) > 0 })
		c.store.Fail(nil)
		b.rested()
		time.Sleep(time.Minute)
		first := c.get(b.id + "-000000")
		if c.wantStdout(first, 20_000); isStored(first) {
			t.Error("the record has not moved before the end of the copy")
		}
	})
}

func TestSlowCopiesDoNotMakeTinyBundles(t *testing.T) {
	withStore(t, fewRecords, func(c stored) {
		c.store.Fail(storetest.Down)
		b := startBatch(c.Cluster, api.BatchRequest{Task: simulation.Script("spew")}, itemsWith(20_000, 60))
		b.rested()
		c.failFor("/stdout-", func(ctx context.Context, _, _ string) error { return wait.Sleep(ctx, 2*time.Second) })
		c.Until(time.Hour, "the records have moved", func() bool { return b.inState().Records.Count < fewRecords.MaxFinished })
		if n := len(b.inState().Moved); n > 1 {
			t.Errorf("60 records are in %d bundles", n)
		}
	})
}

func TestABatchSaysThatItsLastItemsWaitForTheStore(t *testing.T) {
	o := fewRecords
	o.SpoolSize = 1 << 20
	withStore(t, o, func(c stored) {
		c.store.Fail(storetest.Down)
		b := startBatch(c.Cluster, filling(1), itemsWith(600_000, 1))
		time.Sleep(time.Minute)
		if got := b.shown(); got.Counts.Running != 1 || !strings.Contains(got.WaitingBecause, "object store fails") {
			t.Errorf("got %+v, because %q", got.Counts, got.WaitingBecause)
		}
		c.store.Fail(nil)
		b.rested()
	})
}

func TestDeletingABatchFreesTheSpool(t *testing.T) {
	o := fewRecords
	o.SpoolSize = 1 << 20
	simulation.Bubble(t, o, func(c *simulation.Cluster) {
		run := func() batchRun {
			b := startBatch(c, api.BatchRequest{Task: simulation.Script("spew")}, itemsWith(400_000, 1))
			b.rested()
			return b
		}
		oldest, deleted := run(), run()
		if err := deleted.client.DeleteBatch(c.T.Context(), deleted.id); err != nil {
			c.T.Fatal(err)
		}
		if run(); oldest.results()[0].OutputIncomplete {
			t.Error("the output of the deleted batch has displaced an older one")
		}
	})
}
