package simulation_test

import (
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/internal/objectstore/storetest"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// The sleeps in this file are on the simulated clock.

const (
	wholeNode   = 1000 // the CPU of a simulated agent, in thousandths
	outageItems = 6
)

// withFiles returns a batch whose items print a shared file and one of their own. One item fills a node.
func withFiles(r api.BatchRequest) api.BatchRequest {
	r.Task = simulation.Script("cat", "/shared", ";", "cat", "/own", ";", "sleep", "5s")
	r.Task.AwaitFiles = true
	r.Task.Resources.CPU = wholeNode
	r.ItemFiles = true
	return r
}

// sendBothFiles sends the files for a batch or a schedule from withFiles.
func sendBothFiles(c *simulation.Cluster, client *api.Client, id string) {
	write := func(to io.Writer, name string) error {
		_, err := to.Write(tarWith(name, name))
		return err
	}
	ctx := c.T.Context()
	must(0, client.SendItemFiles(ctx, id, 0, outageItems, func(_ int, to io.Writer) error { return write(to, "own") }))
	must(0, client.SendBatchFiles(ctx, id, func(to io.Writer) error { return write(to, "shared") }))
}

func (b batchRun) wantAllToPrint(items int, want string) {
	b.T.Helper()
	results := b.results()
	for i := range items {
		if got := results[i]; got.Outcome != api.OutcomeExited || got.Stdout.Data != want {
			b.T.Errorf("item %d: got %s (%s) with %+v", i, got.Outcome, got.Reason, got.Stdout)
		}
	}
}

func TestHalfAnHourWithoutTheStoreFailsNoItemAndBlocksNoNode(t *testing.T) {
	for name, fault := range map[string]storetest.Fault{"down": storetest.Down, "hanging": storetest.Hanging} {
		t.Run(name, func(t *testing.T) {
			store := new(storetest.Memory)
			options := simulation.Options{Store: store, Controls: 1, Agents: 2}
			simulation.Bubble(t, options, func(c *simulation.Cluster) { outlastTheStore(c, store, fault) })
		})
	}
}

func outlastTheStore(c *simulation.Cluster, store *storetest.Memory, fault storetest.Fault) {
	ctx := c.T.Context()
	items := make([]api.BatchItem, outageItems)
	running := startBatch(c, withFiles(api.BatchRequest{}), items)
	client := running.client
	schedule := aSchedule("nightly", "@yearly")
	schedule.BatchRequest = withFiles(schedule.BatchRequest)
	sendBothFiles(c, client, must(client.ScheduleBatch(ctx, schedule, slices.Values(items))).Upload)
	sendBothFiles(c, client, running.id)
	c.Until(time.Minute, "an item runs", func() bool { return running.counts().Running > 0 })

	store.Fail(fault)
	scheduled := batchRun{c, client, must(client.StartSchedule(ctx, "nightly", "")).ID}
	leavesFiles := startBatch(c, filling(20_000), itemsWith(100, outageItems))
	time.Sleep(5 * time.Minute)
	// These items have the owner and the image of the waiting ones, and need a whole node too.
	plain := simulation.Script("sleep", "1s")
	plain.Resources.CPU = wholeNode
	other := startBatch(c, api.BatchRequest{Task: plain}, items)
	time.Sleep(2 * time.Minute)
	if got := other.counts(); got.Succeeded != outageItems {
		c.T.Errorf("a batch without files has %+v during the outage, want it finished", got)
	}
	if why := scheduled.shown().WaitingBecause; !strings.Contains(why, "object store") {
		c.T.Errorf("the scheduled run waits because %q, want the object store", why)
	}
	time.Sleep(23 * time.Minute)
	store.Fail(nil)

	running.wantAllToPrint(outageItems, "sharedown")
	scheduled.wantAllToPrint(outageItems, "sharedown")
	if got := leavesFiles.rested().Counts; got.Succeeded != outageItems {
		c.T.Errorf("a batch with output files has %+v, want no failure", got)
	}
}

func TestALaterAttemptWaitsForTheStoreThatHasItsFiles(t *testing.T) {
	store := new(storetest.Memory)
	simulation.Bubble(t, simulation.Options{Store: store, Controls: 1}, func(c *simulation.Cluster) {
		s := submitAndSend(c, "30s")
		store.Fail(storetest.Down)
		s.loseAttempt()
		time.Sleep(3 * time.Minute)
		store.Fail(nil)
		c.Until(3*time.Minute, "it ends", func() bool { return get(c, s.id).State == api.StateFinished })
		if got := get(c, s.id); got.Outcome != api.OutcomeExited || got.Stdout.Data != sentText {
			c.T.Errorf("got %s (%s) with %+v", got.Outcome, got.Reason, got.Stdout)
		}
	})
}
