package disk

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

func (n *testNode) wantEvents(want ...string) {
	n.t.Helper()
	n.with(func() {
		if !slices.Equal(n.events, want) {
			n.t.Errorf("got the events %q, want %q", n.events, want)
		}
	})
}

// Once the hog is gone, 1,300 MiB are free. That is more than the minimum, so ann's task must be left alone.
func TestASmallOwnerIsNotEvictedOnceTheMinimumIsFreeAgain(t *testing.T) {
	onNode(t, 1900, func(n *testNode) {
		hog := &program{owner: "hog"}
		n.start(&program{owner: "ann", written: 600}, hog)
		time.Sleep(time.Minute)
		hog.write(800)
		time.Sleep(2 * time.Minute)
		n.wantEvents("kill hog")
		if !n.isHealthy() {
			t.Error("the node takes no tasks after the shortage")
		}
	})
}

// Each brief shortage keeps the node from taking tasks for a minute, so a large owner must not get away with them.
func TestALargeOwnerIsEvictedForABriefShortage(t *testing.T) {
	onNode(t, 91_100, func(n *testNode) {
		hog := &program{owner: "hog", written: 90_000, scanTakes: 3 * time.Second}
		n.start(hog)
		time.Sleep(time.Minute)
		hog.write(90_200)
		time.Sleep(time.Second)
		hog.write(90_000)
		time.Sleep(time.Minute)
		n.wantEvents("kill hog")
	})
}

// partialScan is a container whose scan, like a real one, reports what it has found so far when its time runs out.
type partialScan struct{ *program }

func (p partialScan) Written(ctx context.Context) (runtime.Written, error) {
	began := time.Now()
	written, err := p.program.Written(ctx)
	if err != nil {
		done := float64(time.Since(began)) / float64(p.scanTakes)
		p.node.with(func() { written.Bytes = int64(done * float64(p.size())) })
	}
	return written, err
}

// The hog's sandbox has so many files that a scan takes 30 s. Ann then fills the rest of the disk.
func TestASmallerOwnerIsNotEvictedForASandboxWithManyFiles(t *testing.T) {
	for name, tt := range map[string]struct {
		rests   time.Duration // rests is how long the sandbox has been on the node when ann begins to write.
		adopted bool          // adopted is true if the sandbox wrote its files before the agent restarted.
		ann     int64
	}{
		"the scan can finish during the shortage": {ann: 14_200},
		"the disk is nearly full at once":         {rests: time.Hour, ann: 14_900},
		"after a restart of the agent":            {rests: time.Hour, adopted: true, ann: 14_900},
	} {
		change := changeAttempts(func(a *Attempt) {
			a.Container = partialScan{a.Container.(*program)}
			a.Adopted = tt.adopted
		})
		freeAtStart := int64(100_000)
		if tt.adopted {
			freeAtStart = 15_000
		}
		onChangedNode(t, freeAtStart, change, func(n *testNode) {
			box := &program{owner: "hog", written: 85_000, sandbox: true, scanTakes: 30 * time.Second}
			ann := &program{owner: "ann"}
			n.with(func() { n.empty = 100_000 })
			n.start(box, ann)
			time.Sleep(tt.rests)
			ann.write(tt.ann)
			time.Sleep(10 * time.Minute)
			if ann.wasKilled() || !box.wasKilled() {
				t.Errorf("%s: got the events %q, want only the hog killed", name, n.events)
			}
		})
	}
}

// The hog's tasks are unpacking their input files. Their programs have not started, so their files can't be scanned.
func TestASmallerOwnerIsNotEvictedForInputFiles(t *testing.T) {
	starting := changeAttempts(func(a *Attempt) {
		if a.Owner == "hog" {
			a.Container = nil
		}
	})
	onChangedNode(t, 13_000, starting, func(n *testNode) {
		n.start(&program{owner: "ann", written: 600})
		var items []*program
		for range 3 {
			item := &program{owner: "hog"}
			n.start(item)
			need := Amount{Bytes: 2000 * mib}
			n.mustReserve(Request{Kind: Input, Dir: "/d", Owner: "hog", Task: item.id().Task, Need: need})
			item.write(2000)
			items = append(items, item)
			time.Sleep(reservationLifetime)
		}
		for _, item := range items {
			item.write(4000)
		}
		time.Sleep(3 * time.Second)
		n.wantEvents("kill hog")
	})
}

// One of the hog's small tasks ends every two seconds, while its large task keeps writing.
func TestTasksThatEndDoNotProtectAWriterOfTheSameOwner(t *testing.T) {
	onNode(t, 51_100, func(n *testNode) {
		writer := &program{owner: "hog", written: 50_000, perSecond: 50}
		n.start(writer, &program{owner: "ann", written: 1})
		for i := range 15 {
			n.start(&program{owner: "hog", written: 1, endedAt: time.Now().Add(time.Duration(2*i-1) * time.Second)})
		}
		time.Sleep(20 * time.Second) // The disk would be full after 22 s.
		if !writer.wasKilled() {
			t.Error("the task that fills the disk still runs")
		}
	})
}

func TestASandboxBeyondItsLimitIsNotSparedForHavingOne(t *testing.T) {
	onNode(t, 10_000, func(n *testNode) {
		box := &program{owner: "hog", written: 8500, limit: 100, sandbox: true}
		small := &program{owner: "hog", written: 200}
		n.start(box, small)
		time.Sleep(time.Minute)
		small.write(600)
		time.Sleep(longGrace + time.Minute)
		if small.wasKilled() || !box.wasKilled() {
			t.Errorf("the small task was killed: %t, and the sandbox: %t", small.wasKilled(), box.wasKilled())
		}
	})
}

// lateCache is an image cache on a file system that reports the space of a removed image a second late.
type lateCache struct{ *testNode }

func (c lateCache) RemoveUnused(ctx context.Context) bool {
	if !c.testNode.RemoveUnused(ctx) {
		return false
	}
	c.with(func() { c.empty -= 5000 })
	time.AfterFunc(time.Second, func() { c.with(func() { c.empty += 5000 }) })
	return true
}

func TestNobodyIsEvictedWhileTheSpaceOfARemovedImageIsBeingFreed(t *testing.T) {
	late := func(n *testNode, _ *Config, node *Node) { node.Cache = lateCache{n} }
	onChangedNode(t, 10_000, late, func(n *testNode) {
		ann := &program{owner: "ann", written: 2000}
		n.with(func() { n.images = []int64{5000} })
		n.start(ann)
		time.Sleep(5 * time.Second)
		ann.write(4200)
		time.Sleep(time.Minute)
		n.wantEvents("image")
	})
}

// The hog is killed, and the engine then takes 45 s to remove its container.
func TestNobodyIsEvictedWhileALargerContainerIsBeingRemoved(t *testing.T) {
	var gone atomic.Bool
	hog := &program{owner: "hog", written: 50_000}
	slowRemoval := func(n *testNode, _ *Config, node *Node) {
		node.Attempts = func() (map[task.AttemptID]*Attempt, error) {
			all, err := n.attempts()
			n.with(func() {
				if hog.removed() && !gone.Load() {
					all[hog.id()] = &Attempt{Owner: "hog", Container: hog, HasImage: true, Ended: true, Log: n.cfg.Log}
				}
			})
			return all, err
		}
	}
	onChangedNode(t, 51_300, slowRemoval, func(n *testNode) {
		n.with(func() { n.freesLate = 45*time.Second - removalTakes })
		n.start(hog, &program{owner: "ann", written: 600})
		time.Sleep(46 * time.Second)
		gone.Store(true)
		time.Sleep(time.Minute)
		n.wantEvents("kill hog")
	})
}
