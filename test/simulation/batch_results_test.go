package simulation_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// The sleeps in this file are on the simulated clock.

var fewRecords = simulation.Options{Controls: 1, Agents: 1, MaxFinished: 10}

// itemsWith returns n items whose argument is a number, from first on.
func itemsWith(first, n int) (items []api.BatchItem) {
	for i := range n {
		items = append(items, api.BatchItem{Args: []string{fmt.Sprint(first + i)}})
	}
	return items
}

// filling is a batch whose items print so many bytes, and leave a file of the size in their argument.
func filling(stdout int) api.BatchRequest {
	r := api.BatchRequest{Task: leaving(stdout, 0)}
	r.Task.Command = r.Task.Command[:len(r.Task.Command)-1]
	return r
}

func (b batchRun) inState() *state.Batch { return b.Leader().Snapshot().Batch(task.ID(b.id)) }

// rested waits until the batch has finished, and the leader has had time to limit its records.
func (b batchRun) rested() *api.Batch {
	b.T.Helper()
	b.Until(time.Hour, "the batch has finished", func() bool { return b.inState().Finished() })
	time.Sleep(15 * time.Second)
	return b.shown()
}

func (b batchRun) shown() *api.Batch {
	b.T.Helper()
	got, err := b.client.Batch(b.T.Context(), b.id, 0)
	if err != nil {
		b.T.Fatal(err)
	}
	return got
}

func (b batchRun) retried() batchRun {
	b.T.Helper()
	again, err := b.client.RetryBatch(b.T.Context(), b.id, "")
	if err != nil {
		b.T.Fatal(err)
	}
	b.id = again.ID
	return b
}

func (c stored) wantAllOf(b batchRun, stdout int) {
	c.T.Helper()
	for _, r := range b.results() {
		item := c.get(r.Task)
		c.wantStdout(item, stdout)
		c.wantFile(item, 1)
		if !isStored(item) || r.Forgotten {
			c.T.Errorf("%s is not in the store: %s", r.Task, item.NotStoredBecause)
		}
	}
}

func TestAllReadersFindAResultThatHasMoved(t *testing.T) {
	withStore(t, fewRecords, func(c stored) {
		r, items := filling(20_000), itemsWith(1, 100)
		r.Task.Env, r.Parallel = []string{"A=1", "B=2"}, 1
		r.Task.Command = append([]string{"sleep", "1s", ";"}, r.Task.Command...)
		items[0].Env, items[0].Stdin = []string{"A=own"}, &api.Content{Data: "in"}
		b := startBatch(c.Cluster, r, items)
		c.Until(time.Minute, "two have ended", func() bool { return b.counts().Succeeded > 1 })
		first, second := b.id+"-000000", b.id+"-000001"
		before := c.get(first)
		_, err := b.client.Remove(c.T.Context(), second)
		c.must(err)
		if got := b.rested(); got.ResultsGone != 1 || b.inState().Records.Count > fewRecords.MaxFinished || len(b.inState().Moved) > 2 {
			c.T.Fatalf("%d results are gone, and the state has %+v in %d bundles", got.ResultsGone, b.inState().Records, len(b.inState().Moved))
		}
		c.restartControl() // a new leader sweeps the store
		time.Sleep(time.Minute)

		if after := c.get(first); !reflect.DeepEqual(before, after) {
			t.Errorf("the move has changed the task from\n%+v to\n%+v", before, after)
		}
		c.wantFile(before, 1)
		c.wantWhole(first, "output?follow=true", 20_000, before.Stdout.SHA256)
		events, err := c.Client.Open(c.Leader(), first, "events", "")
		c.must(err)
		text, err := io.ReadAll(events.Body)
		c.must(err, events.Body.Close())
		if len(text) < 20_000 || !strings.Contains(string(text), `"finished"`) {
			t.Errorf("got the events %.200s", text)
		}
		for i, r := range b.results() {
			if r.Forgotten != (i == 1) || i != 1 && r.Stdout.Data != api.NewContent(simulation.Spewed(20_000)).Data {
				t.Errorf("item %d has the wrong output; forgotten: %v", i, r.Forgotten)
			}
		}
		_, err = c.Client.Do(c.T.Context(), c.Leader(), http.MethodPost, "/v2/tasks/"+first+"/cancel", "", nil, new(api.Task))
		c.must(err)
		if _, err := b.client.Remove(c.T.Context(), first); err == nil || !strings.Contains(err.Error(), "batch rm") {
			t.Errorf("deleting one moved result: got %v", err)
		}

		if kept := slices.Collect(c.Leader().Snapshot().Stored()); len(kept) != 1 || kept[0].Bytes < 99*20_000 {
			t.Errorf("the ceiling counts %v", kept)
		}
		c.must(b.client.DeleteBatch(c.T.Context(), b.id))
		c.Until(time.Minute, "its objects are gone", func() bool { return !strings.Contains(strings.Join(c.store.Names(), " "), b.id) })
		if kept := slices.Collect(c.Leader().Snapshot().Stored()); len(kept) > 0 || c.Leader().Snapshot().Counts().Finished > 0 {
			t.Errorf("%v and %d records are left", kept, c.Leader().Snapshot().Counts().Finished)
		}
	})
}

func TestResultsAreKeptFromTheEndOfTheirBatch(t *testing.T) {
	simulation.Bubble(t, fewRecords, func(c *simulation.Cluster) {
		r := api.BatchRequest{Task: simulation.Script("spew", "20000", ";", "sleep")}
		r.Task.Retention, r.Task.Timeouts.Run = api.Duration(time.Minute), api.Duration(time.Hour)
		b := startBatch(c, r, []api.BatchItem{{Args: []string{"0s"}}, {Args: []string{"30m"}}})
		b.rested()
		for i, r := range b.results() {
			if r.Forgotten || r.OutputIncomplete {
				t.Errorf("the output of item %d is gone", i)
			}
		}
		c.Until(time.Minute, "all has expired", func() bool { return b.inState() == nil && c.Leader().Snapshot().Counts().Finished == 0 })
	})
}

func TestABatchWaitsWhileTheStoreCannotTakeItsRecords(t *testing.T) {
	withStore(t, fewRecords, func(c stored) {
		c.store.Fail(storetest.Down)
		b := startBatch(c.Cluster, api.BatchRequest{Task: simulation.Script("print")}, itemsWith(0, 1500))
		time.Sleep(5 * time.Minute)
		if got := b.shown(); got.Counts.Succeeded > 1200 || !strings.Contains(got.WaitingBecause, "object store fails") {
			t.Errorf("got %+v, because %q", got.Counts, got.WaitingBecause)
		}
		c.store.Fail(nil)
		b.rested()
		for i, r := range b.results() {
			if r.Forgotten || strings.TrimSpace(r.Stdout.Data) != fmt.Sprint(i) {
				c.T.Fatalf("item %d: got %+v", i, r)
			}
		}
		c.store.Fail(storetest.Down)
		if _, err := b.client.BatchResults(c.T.Context(), b.id, api.ResultOptions{}); err == nil || !strings.Contains(err.Error(), "object store") {
			t.Errorf("reading during an outage: got %v", err)
		}
		if _, err := b.client.RetryBatch(c.T.Context(), b.id, ""); err == nil || !strings.Contains(err.Error(), "--failed-only") {
			t.Errorf("a retry during an outage: got %v", err)
		}
	})
}

func TestAnOutageDoesNotLetABatchOverflowTheSpool(t *testing.T) {
	o := fewRecords
	o.SpoolSize = 4 << 20
	for name, size := range map[string]struct{ stdout, file int }{"files": {1, 200_000}, "output": {200_000, 1}} {
		t.Run(name, func(t *testing.T) {
			withStore(t, o, func(c stored) {
				c.store.Fail(storetest.Down)
				b := startBatch(c.Cluster, filling(size.stdout), itemsWith(size.file, 80))
				time.Sleep(3 * time.Minute)
				other, err := c.Client.As("other").SubmitBatch(c.T.Context(), api.BatchRequest{Task: simulation.Script("print")}, itemsWith(1, 1), "")
				c.must(err)
				time.Sleep(20 * time.Minute)
				if sn := c.Leader().Snapshot(); sn.Batch(task.ID(other.ID)).Succeeded != 1 || b.inState().Records.OnAgents == 0 {
					t.Error("the waiting items have kept another owner from the node, or none has run")
				}
				c.store.Fail(nil)
				b.rested()
				c.wantAllOf(b, size.stdout)

				c.store.Fail(storetest.Down)
				b = startBatch(c.Cluster, filling(size.stdout), itemsWith(size.file, 80))
				time.Sleep(2 * time.Minute)
				_, err = b.client.CancelBatch(c.T.Context(), b.id)
				c.must(err)
				c.Until(2*time.Minute, "the cancelled items have stopped waiting", func() bool { return b.inState().Finished() })
			})
		})
	}
}

func TestWithoutAStoreARetryBringsBackWhatIsGone(t *testing.T) {
	o := fewRecords
	o.SpoolSize = 1 << 20
	simulation.Bubble(t, o, func(c *simulation.Cluster) {
		r := api.BatchRequest{Task: simulation.Script("spew"), Parallel: 1}
		b := startBatch(c, r, itemsWith(300_000, 5))
		if b.rested(); b.retried().rested().Counts.Items != 2 {
			t.Error("the retry does not have the two items whose output the agent has deleted")
		}
		_, err := b.client.SubmitBatch(c.T.Context(), r, itemsWith(1, 14), "")
		if !errors.Is(err, &api.Problem{Code: api.CodeNoStore}) {
			t.Errorf("a batch whose records cannot all be kept: got %v", err)
		}
	})
}

func TestARetryDoesNotRepeatLostItemsThatMayRunAtMostOnce(t *testing.T) {
	o := fewRecords
	o.SpoolSize = 1 << 20
	simulation.Bubble(t, o, func(c *simulation.Cluster) {
		r := api.BatchRequest{Task: simulation.Script("spew"), Parallel: 1}
		r.Task.Delivery = string(task.AtMostOnce)
		b := startBatch(c, r, itemsWith(300_000, 5))
		b.rested()
		if _, err := b.client.RetryBatch(c.T.Context(), b.id, ""); !errors.Is(err, &api.Problem{Code: api.CodeNothingToRetry}) {
			t.Errorf("a retry of items that may run at most once: got %v", err)
		}
	})
}

func TestARetryReplacesTheResultsInADamagedBundle(t *testing.T) {
	withStore(t, fewRecords, func(c stored) {
		r := api.BatchRequest{Task: simulation.Script("eprint", strings.Repeat("x", 4000), ";", "print")}
		r.Task.Retention = api.Duration(time.Minute)
		b := startBatch(c.Cluster, r, itemsWith(0, 100))
		b.rested()
		for _, name := range c.objectsOf(b.id) {
			c.store.Change(name, func(data []byte) []byte { data[len(data)/2]++; return data })
		}
		time.Sleep(35 * time.Second)
		again := b.retried()
		again.rested() // the retention of the first batch ends meanwhile
		replaced := 0
		for r, err := range b.client.FollowBatch(c.T.Context(), b.id, api.ResultOptions{Retries: true}) {
			if err != nil || r.Forgotten || strings.TrimSpace(r.Stdout.Data) != fmt.Sprint(r.Index) {
				c.T.Fatalf("got %+v, %v", r, err)
			}
			if r.RetriedIn == again.id {
				replaced++
			}
		}
		if replaced != again.counts().Items {
			t.Errorf("%d results come from the retry, which has %+v", replaced, again.counts())
		}
		c.Until(time.Minute, "both have expired", func() bool { return b.inState() == nil && again.inState() == nil })
	})
}
