package simulation_test

import (
	"archive/tar"
	"bytes"
	"flag"
	"fmt"
	"io"
	"testing"
	"time"

	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

var detachedItems = flag.Int("detached-items", 600, "how many items the detached batch has")

// The cluster keeps the records of a tenth of the items, as it does by default for a million.
func TestADetachedBatchKeepsEveryResultThroughKillsAndAnOutage(t *testing.T) {
	n := *detachedItems
	o := simulation.Options{Capacity: task.Capacity{MilliCPU: int64(min(64, 4+n/1000)) * 250, Memory: 64 << 30}, MaxFinished: n / 10}
	o.SnapshotEntries = uint64(100 + n/500) // so that nodes restart from snapshots, and the logs in memory stay short
	withStore(t, o, func(c stored) {
		b := &detachedBatch{stored: c, client: c.Client.As("busy"), items: n}
		b.submitAll()
		b.awaitResults(n / 4)
		b.replaceLeader()

		b.awaitResults(n / 2)
		c.store.Fail(storetest.Down)
		time.Sleep(time.Minute)
		b.replaceLeader()
		c.store.Fail(storetest.Hanging)
		time.Sleep(time.Minute)
		c.store.Fail(nil)

		b.awaitResults(n * 99 / 100)
		b.replaceLeader()
		b.awaitResults(n)
		c.Until(10*time.Minute, "all output in the store, and the surplus records deleted", func() bool {
			store, err := b.client.ObjectStore(c.T.Context())
			return err == nil && store.Waiting == 0 && c.Leader().Snapshot().Counts().Finished <= o.MaxFinished
		})
		c.Settle(time.Minute)
		c.CheckInvariants()
		for _, agent := range c.Agents {
			agent.Crash()
		}
		b.readAll()
	})
}

// detachedBatch is a batch whose client asks only for its counts until it has ended.
type detachedBatch struct {
	stored
	client *api.Client
	id     string
	items  int
}

// leaves returns the text that an item prints. Some items print more than a record holds after it, and also
// leave the text in a file.
func (b *detachedBatch) leaves(index int) (text string, spewed int) {
	if index%max(10, b.items/1000) == 0 {
		spewed = 10_000 + index%997
	}
	return fmt.Sprint("item-", index), spewed
}

func (b *detachedBatch) submitAll() {
	items := make([]api.BatchItem, b.items)
	for i := range items {
		text, spewed := b.leaves(i)
		items[i].Args = []string{fmt.Sprint(100+i%3*100, "ms"), ";", "print", text}
		if spewed > 0 {
			items[i].Args = append(items[i].Args, ";", "spew", fmt.Sprint(spewed), ";", "write", "/out", text)
		}
	}
	request := api.BatchRequest{Task: simulation.Script("sleep")}
	if b.keepsFiles() {
		request.Task.Outputs = []string{"/out"}
	}
	batch, err := b.client.SubmitBatch(b.T.Context(), request, items, "")
	if err != nil || batch.Warning != "" {
		b.T.Fatalf("got %+v, %v, want a batch without a warning", batch, err)
	}
	b.id = batch.ID
}

// keepsFiles is false for a large batch, because the store is in memory and would get a tar of every item.
func (b *detachedBatch) keepsFiles() bool { return b.items <= 10_000 }

func (b *detachedBatch) awaitResults(want int) {
	b.T.Helper()
	b.Until(time.Duration(b.items)*time.Second, fmt.Sprint(want, " results"), func() bool {
		batch, err := b.client.Batch(b.T.Context(), b.id, 0)
		return err == nil && b.items-batch.Counts.Waiting-batch.Counts.Running >= want && b.Leader() != nil
	})
}

func (b *detachedBatch) replaceLeader() {
	leader := b.Leader()
	leader.Kill()
	b.Until(time.Minute, "another leader", func() bool { return b.Leader() != nil })
	leader.Restart()
}

func (b *detachedBatch) readAll() {
	seen, read := make([]bool, b.items), 0
	for r, err := range b.client.FollowBatch(b.T.Context(), b.id, api.ResultOptions{}) {
		if read++; err != nil || !r.Succeeded() || r.Forgotten || r.Position != read || seen[r.Index] {
			b.T.Fatalf("result %d: got %+v, %v, want the success of a further item", read, r, err)
		}
		seen[r.Index] = true
		if err := b.check(r); err != nil {
			b.T.Fatalf("item %d: %v", r.Index, err)
		}
	}
	if read != b.items {
		b.T.Errorf("got %d results, want %d", read, b.items)
	}
}

func (b *detachedBatch) check(r *api.BatchResult) error {
	text, spewed := b.leaves(r.Index)
	if spewed == 0 {
		if r.Stdout == nil || r.Stdout.Data != text {
			return fmt.Errorf("got the output %+v, want %q", r.Stdout, text)
		}
		return nil
	}
	stdout, err := b.client.Output(b.T.Context(), r.Task, api.Stdout, api.OutputOptions{})
	if err != nil {
		return err
	}
	defer stdout.Close()
	if got, err := io.ReadAll(stdout); err != nil || !bytes.Equal(got, append([]byte(text), simulation.Spewed(spewed)...)) {
		return fmt.Errorf("got %d bytes of output, %v, want %q and %d more", len(got), err, text, spewed)
	}
	if !b.keepsFiles() {
		return nil
	}
	files, err := b.client.Outputs(b.T.Context(), r.Task, 0)
	if err != nil {
		return err
	}
	defer files.Close()
	archive := tar.NewReader(files)
	if _, err := archive.Next(); err != nil {
		return fmt.Errorf("read its files: %w", err)
	}
	if got, err := io.ReadAll(archive); err != nil || string(got) != text {
		return fmt.Errorf("got the file %q, %v, want %q", got, err, text)
	}
	return nil
}
