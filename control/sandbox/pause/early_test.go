package pause

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// earlyCluster counts the calls of earlyImages for an image of a given size.
type earlyCluster struct {
	*savingCluster
	bytes                      int64
	failure                    error
	described, stored, dropped atomic.Int32
}

// withEarlyImages runs earlyImages on a fake clock while it calls test.
func withEarlyImages(t *testing.T, bytes int64, failure error, test func(*testing.T, *earlyCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &earlyCluster{savingCluster: newSavingCluster(t), bytes: bytes, failure: failure}
		e := &earlyImages{
			snapshot: c.Snapshot,
			ready:    func() error { return nil },
			describe: func(context.Context, *task.Task) (*ecsv1.SavedBase, error) {
				c.described.Add(1)
				return &ecsv1.SavedBase{Bytes: c.bytes, Layers: []string{"layer"}}, nil
			},
			store: func(_ context.Context, _ *task.Task, base *ecsv1.SavedBase) ([]string, error) {
				c.stored.Add(1)
				return base.GetLayers(), c.failure
			},
			drop: func(context.Context, string, string) { c.dropped.Add(1) },
			log:  slog.New(slog.DiscardHandler),
		}
		go func() { _ = e.run(t.Context()) }() // synctest waits for this goroutine.
		test(t, c)
	})
}

// after advances the fake clock, and then compares the numbers of uploads and of removed layers.
func (c *earlyCluster) after(passed time.Duration, stored, dropped int32) {
	c.t.Helper()
	time.Sleep(passed)
	synctest.Wait()
	if c.stored.Load() != stored || c.dropped.Load() != dropped {
		c.t.Fatalf("got %d uploads and %d removals, want %d and %d", c.stored.Load(), c.dropped.Load(), stored, dropped)
	}
}

func (c *earlyCluster) killAll() {
	for t := range c.Snapshot().Live() {
		c.apply(state.Stop{Task: t.ID, Outcome: task.Cancelled})
	}
}

func TestALargeImageIsStoredOnceForEachOwnerAndRemovedAfterItsLastSandbox(t *testing.T) {
	withEarlyImages(t, earlyFromBytes, nil, func(t *testing.T, c *earlyCluster) {
		c.start("ann", "n", 50)
		c.start("bob", "n", 50)
		c.after(earlyAfter-time.Second, 0, 0)
		c.after(2*time.Second, 2, 0)
		c.killAll()
		c.after(earlyEvery-time.Minute, 2, 0)
		c.after(2*time.Minute, 2, 2)
	})
}

func TestASmallImageIsNotStoredEarly(t *testing.T) {
	withEarlyImages(t, earlyFromBytes-1, nil, func(t *testing.T, c *earlyCluster) {
		c.start("ann", "n", 3)
		c.after(time.Hour, 0, 0)
		if got := c.described.Load(); got != 1 {
			t.Errorf("the agent was asked %d times for the image's size, want once", got)
		}
	})
}

func TestAFailedEarlyUploadIsRepeatedRarelyAndLeavesNothing(t *testing.T) {
	withEarlyImages(t, earlyFromBytes, errors.New("the store fails"), func(t *testing.T, c *earlyCluster) {
		c.start("ann", "n", 3)
		c.after(2*earlyEvery+time.Minute, 3, 0)
		c.killAll()
		c.after(earlyEvery+time.Minute, 3, 1)
	})
}

func TestAnEarlyUploadLeavesHalfOfTheQuotaFree(t *testing.T) {
	withEarlyImages(t, earlyFromBytes, nil, func(t *testing.T, c *earlyCluster) {
		for owner, quota := range map[string]int64{"ann": 2*earlyFromBytes - 2, "bob": 2 * earlyFromBytes} {
			key := access.Key{ID: owner, Role: access.Run, Hash: owner, Ceilings: access.Ceilings{Stored: quota}}
			c.apply(state.PutKey{Key: key})
		}
		c.start("ann", "n", 1)
		c.after(time.Minute, 0, 0)
		c.start("bob", "n", 1)
		c.after(time.Minute, 1, 0)
	})
}

func TestAnEarlyUploadThatEndsWithItsSandboxIsSoonRepeatedFromAnother(t *testing.T) {
	withEarlyImages(t, earlyFromBytes, errors.New("the container has ended"), func(t *testing.T, c *earlyCluster) {
		c.start("ann", "n", 1)
		c.after(earlyAfter+time.Second, 1, 0)
		c.killAll()
		c.start("ann", "other", 1)
		c.after(2*earlyAfter, 1, 0)
		c.after(time.Minute, 2, 0)
	})
}
