package simulation_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// batchRun is a batch in a simulated cluster.
type batchRun struct {
	*simulation.Cluster
	client *api.Client
	id     string
}

func startBatch(c *simulation.Cluster, r api.BatchRequest, items []api.BatchItem) batchRun {
	c.T.Helper()
	client, err := c.Client.WholeAPI()
	if err != nil {
		c.T.Fatal(err)
	}
	b, err := client.SubmitBatch(c.T.Context(), r, items, "")
	if err != nil {
		c.T.Fatal(err)
	}
	return batchRun{c, client, b.ID}
}

func (b batchRun) counts() api.BatchCounts {
	b.T.Helper()
	got, err := b.client.Batch(b.T.Context(), b.id, 0)
	if err != nil {
		b.T.Fatal(err)
	}
	return got.Counts
}

// results waits for the results, and returns them by the index of their item.
func (b batchRun) results() map[int]*api.BatchResult {
	b.T.Helper()
	all := make(map[int]*api.BatchResult)
	for r, err := range b.client.FollowBatch(b.T.Context(), b.id, api.ResultOptions{}) {
		if err != nil {
			b.T.Fatal(err)
		}
		all[r.OriginalIndex] = r
	}
	return all
}

// The leader that has sent some items their files crashes, and so does an agent. A retry has the
// files and the input too.
func TestEveryItemGetsTheFilesAndItsOwnInput(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		text := strings.Repeat("0123456789abcdef", 20_000) // more than a piece, and than a result's record has
		var files bytes.Buffer
		w := tar.NewWriter(&files)
		err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: "src", Size: int64(len(text))})
		if _, failed := io.WriteString(w, text); errors.Join(err, failed, w.Close()) != nil {
			c.T.Fatal(err, failed)
		}
		r := api.BatchRequest{Task: simulation.Script("cat", "/src", ";", "cat", ";", "sleep", "2s", ";", "exit")}
		r.Task.FilesTar, r.Task.Stdin = new(api.NewContent(files.Bytes())), &api.Content{Data: "shared"}
		items, want := make([]api.BatchItem, 40), make([]string, 40)
		for i := range items {
			items[i].Args, want[i] = []string{fmt.Sprint(i % 10 / 9)}, "shared"
			if i%3 > 0 {
				want[i] = strings.Repeat("x", i-1)
				items[i].Stdin = &api.Content{Data: want[i]}
			}
		}
		b := startBatch(c, r, items)
		c.Until(time.Minute, "some have ended", func() bool { return b.counts().Succeeded > 5 })
		leader := c.Leader()
		leader.Crash()
		c.Agents[0].Crash()
		check := func(results map[int]*api.BatchResult, n int) {
			c.T.Helper()
			for i, got := range results {
				if got.ExitCode == nil || *got.ExitCode != i%10/9 || !got.OutputIncomplete && got.Stdout.Data != text+want[i] {
					c.T.Errorf("item %d: got %s (%s) with %d bytes", i, got.Outcome, got.Reason, got.Stdout.Bytes)
				}
			}
			if len(results) != n {
				c.T.Errorf("got %d results, want %d", len(results), n)
			}
		}
		check(b.results(), 40)
		again, err := b.client.RetryBatchWith(c.T.Context(), b.id, api.BatchRetry{FailedOnly: true}, "") // the agent has taken some results with it
		if err != nil {
			c.T.Fatal(err)
		}
		b.id = again.ID
		check(b.results(), 4)
	})
}

func TestFilesThatAreNoTarCancelTheBatchAtOnce(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		r := api.BatchRequest{Task: simulation.Script("exit", "0")}
		r.Task.FilesTar = &api.Content{Data: strings.Repeat("no tar", 200)}
		began := time.Now()
		for i, got := range startBatch(c, r, make([]api.BatchItem, 200)).results() {
			if got.Outcome != api.OutcomeCancelled || !strings.Contains(got.Reason, "not a complete tar") {
				c.T.Fatalf("item %d: got %+v", i, got)
			}
		}
		if took := time.Since(began); took > 10*time.Second {
			c.T.Errorf("it took %s", took)
		}
	})
}

func TestABatchLeavesHalfOfItsKeysQuota(t *testing.T) {
	simulation.Bubble(t, simulation.Options{KeyQuota: 40}, func(c *simulation.Cluster) {
		failing := simulation.Script("exit", "1")
		failing.Retry = api.Retry{Program: 1, Backoff: api.Duration(time.Minute)}
		for name, task := range map[string]api.TaskRequest{"waiting": simulation.Script("sleep", "10s"), "backing off": failing} {
			b := startBatch(c, api.BatchRequest{Task: task}, make([]api.BatchItem, 500))
			time.Sleep(2 * time.Second)
			got, err := c.Client.API(c.Leader()).Submit(c.T.Context(), simulation.Script("exit", "0"), api.SubmitOptions{Wait: 45 * time.Second})
			if err != nil || !got.Finished() {
				c.T.Errorf("a single task beside items that are %s: got %+v, %v", name, got, err)
			}
			if _, err := b.client.CancelBatch(c.T.Context(), b.id); err != nil {
				c.T.Fatal(err)
			}
			b.results()
		}
	})
}

func TestABatchIsForgottenAfterItsRetention(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		r := api.BatchRequest{Task: simulation.Script("sleep", "20s"), Parallel: 2}
		r.Task.Retention = api.Duration(15 * time.Second)
		began := time.Now()
		b := startBatch(c, r, make([]api.BatchItem, 4))
		if n, took := len(b.results()), time.Since(began); n != 4 || took < 40*time.Second || took > 45*time.Second {
			c.T.Errorf("%d items took %s, want two at a time", n, took)
		}
		time.Sleep(17 * time.Second)
		if _, err := b.client.Batch(c.T.Context(), b.id, 0); !errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
			c.T.Errorf("got %v, want it gone", err)
		}
	})
}

// The control nodes that were lost may have started more items than the survivor knows.
func TestItemsThatRunAtMostOnceDoNotStartAfterARecovery(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		r := api.BatchRequest{Task: simulation.Script("sleep", "20s"), Parallel: 1}
		repeatable := startBatch(c, r, make([]api.BatchItem, 3))
		r.Task.Delivery, r.Task.Lease = api.DeliveryAtMostOnce, api.Duration(10*time.Second)
		once := startBatch(c, r, make([]api.BatchItem, 3))
		c.Recover(c.Leader())
		c.Until(time.Minute, "a leader", func() bool { return c.Leader() != nil })
		if got := once.results()[2]; got.Outcome != api.OutcomeNodeLost || got.Task != "" {
			c.T.Errorf("at most once: got %+v", got)
		}
		if got := repeatable.results()[2]; !got.Succeeded() {
			c.T.Errorf("at least once: got %+v", got)
		}
	})
}

func TestABatchRunsWithAQuotaOfOne(t *testing.T) {
	simulation.Bubble(t, simulation.Options{KeyQuota: 1}, func(c *simulation.Cluster) {
		b := startBatch(c, api.BatchRequest{Task: simulation.Script("exit", "0")}, make([]api.BatchItem, 3))
		c.Until(time.Minute, "three items that have succeeded", func() bool {
			return c.Leader().Snapshot().Batch(task.ID(b.id)).Succeeded == 3
		})
	})
}
