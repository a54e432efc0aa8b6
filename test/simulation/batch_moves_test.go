package simulation_test

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ecs/control/state"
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

// largeRecords is a batch whose items print as many bytes as their argument says. Each of its records counts as nine.
func largeRecords() api.BatchRequest {
	r := api.BatchRequest{Task: simulation.Script("spew")}
	r.Task.Env = []string{"LARGE=" + strings.Repeat("x", 100_000)}
	return r
}

// The leader has stopped waiting for the output of the first item. The store then accepts it while the bundle is written.
func TestACopyDuringAMoveIsNotLost(t *testing.T) {
	withStore(t, fewRecords, func(c stored) {
		r, items := largeRecords(), itemsWith(1, 130)
		r.Parallel, items[0].Args = 1, []string{"20000"}
		var writing atomic.Bool
		leader := c.Leader()
		copied := func() bool {
			return !slices.ContainsFunc(slices.Collect(leader.Snapshot().Batches()), func(b *state.Batch) bool { return b.Records.OnAgents > 0 })
		}
		c.store.Fail(func(ctx context.Context, _, name string) (err error) {
			accepts := func() bool { return true }
			if strings.Contains(name, "/stdout-") {
				accepts = writing.Load
			} else if strings.Contains(name, "/results-") {
				writing.Store(true)
				defer writing.Store(false)
				accepts = copied
			}
			for err == nil && !accepts() {
				err = wait.Sleep(ctx, 100*time.Millisecond)
			}
			return err
		})
		b := startBatch(c.Cluster, r, items)
		c.Until(time.Hour, "records have moved", func() bool { return len(b.inState().Moved) > 0 })
		c.store.Fail(nil)
		b.rested()
		c.wantStdout(c.get(b.id+"-000000"), 20_000)
	})
}

// withAnAbsentAgent starts a batch during an outage of the store. When the store is back, the agent with the first results
// is gone. Their records alone would fill the state.
func withAnAbsentAgent(t *testing.T, items int, test func(c stored, b batchRun, away *simulation.Agent)) {
	o := fewRecords
	o.Agents = 2
	withStore(t, o, func(c stored) {
		away, other := c.Agents[0], c.Agents[1]
		other.Crash()
		time.Sleep(time.Minute)
		c.store.Fail(storetest.Down)
		r := largeRecords()
		r.Task.Env = append(r.Task.Env, "LARGER="+strings.Repeat("x", 120_000))
		b := startBatch(c.Cluster, r, itemsWith(20_000, items))
		time.Sleep(time.Minute)
		away.Crash()
		other.Restart()
		time.Sleep(time.Minute)
		c.store.Fail(nil)
		test(c, b, away)
	})
}

func TestAnAbsentAgentNeitherStopsABatchNorKeepsItsResultsFromTheStore(t *testing.T) {
	withAnAbsentAgent(t, 120, func(c stored, b batchRun, away *simulation.Agent) {
		if b.rested(); b.inState().Records.OnAgents == 0 {
			c.T.Fatalf("no result waits on the absent agent: %+v", b.inState().Records)
		}
		away.Restart()
		c.Until(10*time.Minute, "its results are copied", func() bool { return b.inState().Records.OnAgents == 0 })
		if _, err := b.client.Remove(c.T.Context(), b.id+"-000000"); err == nil || !strings.Contains(err.Error(), "batch rm") {
			t.Errorf("deleting a record that has stayed: got %v", err)
		}
		for _, agent := range c.Agents {
			agent.Crash()
		}
		for _, r := range b.results() {
			if r.Forgotten || r.OutputIncomplete || r.Stdout.Bytes != int64(20_000+r.Index) {
				c.T.Fatalf("the output of item %d is lost", r.Index)
			}
		}
	})
}

func TestTheRecordsThatStayOfACancelledBatchStopNoLaterOne(t *testing.T) {
	withAnAbsentAgent(t, 5000, func(c stored, b batchRun, _ *simulation.Agent) {
		_, err := b.client.CancelBatch(c.T.Context(), b.id)
		c.must(err)
		startBatch(c.Cluster, api.BatchRequest{Task: simulation.Script("spew")}, itemsWith(1, 3)).rested()
	})
}

// The checks of the store succeed, so only the item's attempts show the fault.
func TestABatchSaysThatTheStoreRefusesAResult(t *testing.T) {
	o := fewRecords
	o.SpoolSize = 1 << 20
	withStore(t, o, func(c stored) {
		c.failFor("-000000/", storetest.Down)
		b := startBatch(c.Cluster, filling(1), itemsWith(600_000, 1))
		time.Sleep(15 * time.Minute)
		if got := b.shown().WaitingBecause; !strings.Contains(got, "has not accepted") {
			t.Errorf("the batch waits because %q", got)
		}
		c.store.Fail(nil)
		b.rested()
	})
}

func TestALongOutageFailsNoItem(t *testing.T) {
	o := fewRecords
	o.SpoolSize = 4 << 20
	withStore(t, o, func(c stored) {
		c.store.Fail(storetest.Down)
		r := filling(1)
		r.Task.Timeouts.Queue, r.Task.Retry = 0, api.Retry{Infrastructure: new(0)}
		b := startBatch(c.Cluster, r, itemsWith(200_000, 16))
		time.Sleep(25 * time.Minute)
		c.store.Fail(nil)
		if got := b.rested().Counts; got.Succeeded != got.Items {
			t.Errorf("got %+v", got)
		}
		if !slices.ContainsFunc(slices.Collect(maps.Values(b.results())), func(r *api.BatchResult) bool { return len(c.get(r.Task).Attempts) > 2 }) {
			t.Error("no item has waited in vain twice")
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
