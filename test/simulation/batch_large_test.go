//go:build full

package simulation_test

import (
	"bytes"
	"context"
	"crypto/sha512"
	"errors"
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

var batchItems = flag.Int("batch-items", fewestItems, fmt.Sprint("how many items the large batch has; at least ", fewestItems))

const (
	fewestItems            = 3000
	batchAgents, slotsEach = 6, 8
	// So many items print spewBytes, which together is several times what the spools hold.
	spewingItems, spewBytes, batchSpool = 300, 60_000, 1 << 20
)

// A batch saturates the cluster, and has more output than the cluster keeps. The client
// is killed during the upload and while it follows the results, and the leader is killed three times.
func TestALargeBatchSurvivesKillsAndSparesAnotherKey(t *testing.T) {
	n := max(*batchItems, fewestItems)
	o := simulation.Options{Agents: batchAgents, Capacity: task.Capacity{MilliCPU: slotsEach * 250, Memory: 8 << 30},
		SpoolSize: batchSpool, MaxFinished: n}
	simulation.Bubble(t, o, func(c *simulation.Cluster) {
		t := c.T                          // the context of the outer test must not be used in the bubble
		for i, node := range c.Controls { // so that an upload takes time, and entries are on their way at a kill
			c.Net.Delay(node.Name(), c.Controls[(i+1)%len(c.Controls)].Name(), 5*time.Millisecond, 0)
		}
		other := &neighbour{t: t, client: c.Client.As("other")}
		large := other.run(t.Context(), "spew", fmt.Sprint(spewBytes))
		for range 9 {
			other.run(t.Context(), "sleep", "1s")
		}
		usual := median(other.waits[1:])
		other.waits = nil

		b := &largeBatch{t: t, client: c.Client.As("busy"), tasks: make([]string, n)}
		b.upload(c)
		ctx, cancel := context.WithCancel(t.Context())
		var callers sync.WaitGroup
		defer callers.Wait()
		defer cancel()
		var running []int
		callers.Go(func() { running = other.runBeside(ctx, b) })
		callers.Go(func() { b.follow(ctx) })
		for kill := 1; kill <= 3; kill++ {
			c.Until(time.Duration(n)*time.Second, "more results and a leader", func() bool {
				return t.Failed() || b.position.Load() >= int64(kill*n/5) && c.Leader() != nil
			})
			if t.Failed() {
				return
			}
			leader := c.Leader()
			leader.Kill()
			c.Until(time.Minute, "another leader", func() bool { return c.Leader() != nil })
			leader.Restart()
		}
		c.Until(time.Duration(n)*time.Second, "all results", func() bool { return t.Failed() || b.position.Load() == int64(n) })
		if t.Failed() {
			return
		}
		callers.Wait()
		c.Settle(time.Minute)
		c.CheckInvariants()
		b.checkStarts(c)
		other.checkKept(large)

		beside := median(other.waits)
		t.Logf("%d items; the other key's median wait was %s alone, and %s in %d tasks beside the batch", n, usual, beside, len(other.waits))
		if got := median(running); got < batchAgents*slotsEach*9/10 {
			t.Errorf("the batch usually had %d of %d slots, want the cluster saturated", got, batchAgents*slotsEach)
		}
		if beside >= 2*usual {
			t.Errorf("the other key's median wait was %s beside the batch, and %s alone", beside, usual)
		}
	})
}

func median[T ~int | ~int64](values []T) T {
	return slices.Sorted(slices.Values(values))[len(values)/2]
}

// largeBatch is the client of the batch.
type largeBatch struct {
	t        *testing.T
	client   *api.Client
	id       string
	tasks    []string     // by index, of the items that have a result
	position atomic.Int64 // of the last result
}

// output returns what an item prints on stderr, and how many bytes on stdout.
func (b *largeBatch) output(index int) (text string, spewed int) {
	if index%(len(b.tasks)/spewingItems) == 0 {
		spewed = spewBytes
	}
	return fmt.Sprintf("%x", sha512.Sum512(fmt.Append(nil, index))), spewed
}

// upload submits the batch. It kills the client when the cluster has a part, and repeats the request.
func (b *largeBatch) upload(c *simulation.Cluster) {
	items := make([]api.BatchItem, len(b.tasks))
	for i := range items {
		text, spewed := b.output(i)
		// Of different lengths, so that they do not all end at the same moment.
		items[i].Args = []string{fmt.Sprint(500+i*37%1000, "ms"), ";", "eprint", text, ";", "spew", fmt.Sprint(spewed)}
	}
	// The second log entry of the upload may be proposed before the node notices the kill, so the
	// batch needs more than two. These variables compress badly, and fill several further entries.
	for i := range fewestItems {
		for _, name := range []string{"A", "B", "C"} {
			items[i].Env = append(items[i].Env, fmt.Sprintf("%s=%x", name, sha512.Sum512(fmt.Append(nil, name, i))))
		}
	}
	const key = "large"
	request := api.BatchRequest{Task: simulation.Script("sleep")}
	ctx, kill := context.WithCancel(b.t.Context())
	defer kill()
	stored, ended := c.Leader().Snapshot().WatchBatches(), make(chan error)
	go func() {
		_, err := b.client.SubmitBatch(ctx, request, items, key)
		ended <- err
	}()
	select {
	case <-stored:
		kill()
		<-ended
	case err := <-ended:
		b.t.Fatalf("the upload ended before anything was stored: %v", err)
	}
	time.Sleep(5 * time.Second)
	if part := c.Leader().Snapshot().BatchByKey("busy", key); part == nil || !part.Uploading() {
		b.t.Fatal("the client was not killed in the middle of the upload")
	}
	batch, err := b.client.SubmitBatch(b.t.Context(), request, items, key)
	if err != nil {
		b.t.Fatal(err)
	}
	b.id = batch.ID
	if list, err := b.client.Batches(b.t.Context(), api.BatchListOptions{}); err != nil || len(list.Batches) != 1 {
		b.t.Fatalf("got %+v, %v, want one batch", list, err)
	}
}

// follow reads all results. Halfway the client is killed, and it continues from its position a little later.
func (b *largeBatch) follow(ctx context.Context) {
	if err := b.followUntil(ctx, len(b.tasks)/2); err != nil {
		b.t.Error(err)
		return
	}
	time.Sleep(3 * time.Second)
	b.client.Elsewhere()
	if err := b.followUntil(ctx, -1); err != nil {
		b.t.Error(err)
	} else if got := b.position.Load(); got != int64(len(b.tasks)) {
		b.t.Errorf("the results ended after %d of %d", got, len(b.tasks))
	}
}

// followUntil checks the results from the current position to the last one, or to the end.
func (b *largeBatch) followUntil(ctx context.Context, last int) error {
	for r, err := range b.client.FollowBatch(ctx, b.id, api.ResultOptions{After: int(b.position.Load()), MaxInline: new(api.Size(256))}) {
		if err != nil {
			return fmt.Errorf("follow the batch: %w", err)
		}
		text, spewed := b.output(r.Index)
		switch want := int(b.position.Load()) + 1; {
		case r.Position != want:
			return fmt.Errorf("got the position %d, want %d", r.Position, want)
		case b.tasks[r.Index] != "":
			return fmt.Errorf("item %d has a second result", r.Index)
		case !r.Succeeded() || r.Forgotten || r.Task == "":
			return fmt.Errorf("got %+v, want a success with its record", r)
		case r.Stderr.Data != text || r.Stdout.Bytes != int64(spewed):
			return fmt.Errorf("item %d printed %q and %d bytes, want %q and %d", r.Index, r.Stderr.Data, r.Stdout.Bytes, text, spewed)
		}
		b.tasks[r.Index] = r.Task
		if b.position.Add(1); r.Position == last {
			break
		}
	}
	return nil
}

// checkStarts checks with the engines' records that each item was started once, plus at most once
// for each attempt that was lost, and that nothing else ran for the batch.
func (b *largeBatch) checkStarts(c *simulation.Cluster) {
	starts, sn := c.Starts(), c.Leader().Snapshot()
	for index, id := range b.tasks {
		lost := 0
		if record := sn.Task(task.ID(id)); record != nil {
			lost, _ = record.Failures()
		}
		if got := starts[task.ID(id)]; got < 1 || got > 1+lost {
			b.t.Fatalf("item %d was started %d times, and %d attempts are known to be lost", index, got, lost)
		}
		delete(starts, task.ID(id))
	}
	for id := range starts {
		if record := sn.Task(id); record == nil || record.Owner != "other" {
			b.t.Fatalf("task %s ran, but is neither an item with a result nor a task of the other key", id)
		}
	}
}

// neighbour is another key, which runs one task at a time.
type neighbour struct {
	t      *testing.T
	client *api.Client
	tasks  []string
	waits  []time.Duration // from the submission to the result
}

// run runs a task to its end, and returns its id.
func (o *neighbour) run(ctx context.Context, script ...string) string {
	began := time.Now()
	done, err := o.client.Submit(ctx, simulation.Script(script...), api.SubmitOptions{})
	if err == nil {
		done, err = o.client.Wait(ctx, done.ID)
	}
	if err != nil || done.Outcome != api.OutcomeExited {
		o.t.Errorf("a task of the other key: got %+v, %v", done, err)
		return ""
	}
	o.tasks, o.waits = append(o.tasks, done.ID), append(o.waits, time.Since(began))
	return done.ID
}

// runBeside runs tasks while items of the batch wait. It returns how many items ran before each.
func (o *neighbour) runBeside(ctx context.Context, b *largeBatch) (running []int) {
	for !o.t.Failed() {
		batch, err := b.client.Batch(ctx, b.id, 0)
		if err != nil {
			o.t.Errorf("get the batch: %v", err)
		}
		if err != nil || batch.Counts.Waiting == 0 {
			break
		}
		running = append(running, batch.Counts.Running)
		o.run(ctx, "sleep", "1s")
		time.Sleep(300 * time.Millisecond) // so that the batch takes the slot back
	}
	return running
}

// checkKept checks that all records are still there, and the output of the task large.
func (o *neighbour) checkKept(large string) {
	for _, id := range o.tasks {
		if _, err := o.client.Get(o.t.Context(), id); err != nil {
			o.t.Fatalf("task %s of the other key: %v", id, err)
		}
	}
	var got bytes.Buffer
	output, err := o.client.Output(o.t.Context(), large, api.Stdout, api.OutputOptions{})
	if err == nil {
		_, err = got.ReadFrom(output)
		err = errors.Join(err, output.Close())
	}
	if err != nil || !bytes.Equal(got.Bytes(), simulation.Spewed(spewBytes)) {
		o.t.Errorf("got %d bytes of the other key's output, %v, want all %d", got.Len(), err, spewBytes)
	}
}
