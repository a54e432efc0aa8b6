package simulation_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/proto/api"
	"ecs/test/fake/layers"
	"ecs/test/harness/scale"
	"ecs/test/simulation"
)

// userLease is the lease of the users' tasks. Agents find a restored cluster within it.
const userLease = time.Minute

func TestRandomKeptBackupsAreWhole(t *testing.T) {
	first, last := uint64(1), uint64(scale.Of(1, max(1, *seeds/20)))
	if *seed != 0 {
		first, last = *seed, *seed
	}
	for s := first; s <= last; s++ {
		t.Run(fmt.Sprintf("seed=%d", s), func(t *testing.T) {
			t.Parallel()
			roomy := task.Capacity{MilliCPU: 64_000, Memory: 64 << 30}
			withBackups(t, simulation.Options{Seed: s, Agents: 2, Controls: []int{3, 1}[s%2], Capacity: roomy}, func(c backedUp) { c.restoreAtRandom(s) })
		})
	}
}

// restoreAtRandom loses the control nodes several times while users work. Each time it restores any backup that the store
// lists, also one that an earlier restore has left behind.
func (c backedUp) restoreAtRandom(seed uint64) {
	rng, paused, survivors := rand.New(rand.NewPCG(seed, 82)), 0, 0
	for round := range uint64(3) {
		ctx, stop := context.WithCancel(c.T.Context())
		var users sync.WaitGroup
		for i, name := range []string{"ann", "bob"} {
			client := c.Client.As(name)
			users.Go(func() { pushPauseAndDelete(ctx, client, rand.New(rand.NewPCG(seed, 2*round+uint64(i)))) })
		}
		for range 30 { // more than the cluster keeps
			time.Sleep(time.Duration(rng.Int64N(int64(4 * time.Second))))
			if _, err := c.Client.As(simulation.Admin).BackUp(ctx); err != nil {
				c.T.Error(err)
			}
		}
		time.Sleep(time.Duration(rng.Int64N(int64(20 * time.Second))))
		for _, n := range c.Controls {
			n.Crash()
		}
		stop()
		users.Wait()
		var kept []simulation.Backup
		for _, e := range c.listed() {
			kept = append(kept, c.wantWhole(e))
		}
		if round == 0 && len(kept) >= 30 {
			c.T.Errorf("%d backups are kept, so none was removed", len(kept))
		}
		survivors += c.comeBackWithSandboxes(kept[rng.IntN(len(kept))])
		paused += c.useAll()
	}
	if paused == 0 {
		c.T.Error("no restored backup had a paused sandbox")
	}
	c.T.Logf("%d paused sandboxes were resumed, and %d running ones went on", paused, survivors)
	c.CheckOverlaps()
	_, err := c.Client.As(simulation.Admin).Sweep(c.T.Context())
	c.must(err)
	c.restartControl()
	c.Until(time.Minute, "a sweep leaves only the backups of this cluster", func() bool { return len(c.listed()) == len(c.status().Stored) })
	for _, e := range c.listed() {
		c.wantWhole(e)
	}
}

// comeBackWithSandboxes restores a backup, and checks that the running sandboxes that it knows stay in their
// containers for longer than their lease. It returns their number.
func (c backedUp) comeBackWithSandboxes(b simulation.Backup) int {
	time.Sleep(time.Second) // the agents carry out the last orders of the lost cluster
	starts, boxes := c.Starts(), map[string]string{}
	for _, id := range c.Running() {
		if t := b.State().Task(id); t != nil && t.Spec.Idle && !t.Ending() {
			boxes[string(id)] = string(id)
		}
	}
	c.comeBack(b)
	time.Sleep(userLease + task.LeaseMargin)
	c.wantKept(starts, boxes)
	return len(boxes)
}

// useAll runs every image and resumes every paused sandbox. It returns the number of those sandboxes.
func (c backedUp) useAll() (paused int) {
	ctx, sn := c.T.Context(), c.Leader().Snapshot()
	for name := range sn.Images().NamesFrom("", "") {
		req := simulation.Script("print", "ok")
		req.Image = name.Name
		t, err := c.Client.As(name.Owner).Submit(ctx, req, api.SubmitOptions{})
		c.must(err)
		c.Until(time.Minute, "a task with "+name.Name, func() bool { return c.Leader().Snapshot().Task(task.ID(t.ID)).Result != nil })
		if got := c.Leader().Snapshot().Task(task.ID(t.ID)).Result; got.Outcome != task.Exited {
			c.T.Errorf("the image %+v gives %+v", name, got)
		}
	}
	for t := range sn.Unfinished() {
		if t.Paused == nil {
			continue
		}
		paused++
		box, began := c.Client.As(t.Owner).Sandbox(string(t.ID)), time.Now()
		for _, err := box.Resume(ctx, 0); err != nil; _, err = box.Resume(ctx, 0) { // the lost cluster's lease has to end first
			if time.Sleep(5 * time.Second); time.Since(began) > 25*time.Minute {
				c.T.Fatalf("the sandbox %s does not resume: %v", t.ID, err)
			}
		}
	}
	return paused
}

// pushPauseAndDelete is a user who works until ctx ends. Errors are expected, because the cluster is lost meanwhile.
func pushPauseAndDelete(ctx context.Context, client *api.Client, rng *rand.Rand) {
	var boxes []*api.Sandbox
	for wait.Sleep(ctx, time.Duration(rng.Int64N(int64(2*time.Second)))) == nil {
		name, req := fmt.Sprint("app", rng.IntN(3)), simulation.Script("sleep", "40s")
		req.Lease = api.Duration(userLease)
		switch kind, i := rng.IntN(10), rng.IntN(3); {
		case kind < 3:
			_, _, _ = layers.Push(ctx, client, name, layers.File("base", fmt.Sprint(i)), layers.File("code", fmt.Sprint(rng.Int())))
		case kind == 3:
			_ = client.RemoveImage(ctx, name, "")
		case kind == 4:
			_, _ = client.Submit(ctx, req, api.SubmitOptions{})
		case i >= len(boxes):
			if t, err := client.Submit(ctx, api.TaskRequest{Image: req.Image, Idle: true, Lease: req.Lease}, api.SubmitOptions{}); err == nil {
				boxes = append(boxes, client.Sandbox(t.ID))
			}
		case kind < 8:
			_, _ = boxes[i].Resume(ctx, 0)
			_, _ = boxes[i].Pause(ctx)
		case kind == 8:
			_, _ = boxes[i].Resume(ctx, 0)
		default:
			_ = boxes[i].Kill(ctx)
			boxes = slices.Delete(boxes, i, i+1)
		}
	}
}
