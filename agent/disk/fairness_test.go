package disk

import (
	"context"
	"slices"
	"testing"
	"time"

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

// The disk starts with 1,900 MiB free, and the task of "ann" uses 600 MiB. Killing the task of "hog" therefore leaves
// 1,300 MiB free. The node needs only 1,024 MiB, so it must not kill the task of "ann" as well.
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

// An owner whose files take most of the disk is evicted even if they cause a shortage of disk space for only a second.
// The reason is that even so brief a shortage keeps the node from taking tasks for a minute.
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

// notStarted hides the containers of an owner's tasks, as if they still waited for their input files.
func notStarted(owner string) nodeChange {
	return changeAttempts(func(a *Attempt) {
		if a.Owner == owner {
			a.Container = nil
		}
	})
}

func input(p *program, size int64) Request {
	return Request{Kind: Input, Dir: "/d", Owner: p.owner, Task: p.id().Task, Need: Amount{Bytes: size * mib}}
}

// The owner "hog" fills the disk by unpacking input files. The agent can't scan those files, because the tasks'
// programs have not started. It must still evict a task of "hog", and leave the small task of "ann" alone.
func TestASmallerOwnerIsNotEvictedForInputFiles(t *testing.T) {
	onChangedNode(t, 13_000, notStarted("hog"), func(n *testNode) {
		n.start(&program{owner: "ann", written: 600})
		var items []*program
		for range 3 {
			item := &program{owner: "hog"}
			n.start(item)
			n.mustReserve(input(item, 2000))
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

// Ann has uploaded a tar of 3,000 MiB, which is not unpacked yet. The hog writes 5,500 MiB, so it uses the most space
// and must be evicted. If Ann's tar were counted twice, as 6,000 MiB, her task would be evicted instead.
func TestInputFilesThatAreNotUnpackedCountOnce(t *testing.T) {
	onChangedNode(t, 9400, notStarted("ann"), func(n *testNode) {
		ann, hog := &program{owner: "ann"}, &program{owner: "hog"}
		n.start(ann, hog)
		n.mustReserve(input(ann, 3000))
		ann.write(3000)
		time.Sleep(5 * time.Second)
		hog.write(5500)
		time.Sleep(3 * time.Second)
		n.wantEvents("kill hog")
	})
}

// Ann's upload grows to 3,500 MiB and no longer fits on the disk. The tar and its unpacked files will take at most
// 7,000 MiB together. The hog's sandbox uses more than that, 9,000 MiB, so it must be evicted to make room for her
// upload.
func TestALargerSandboxGivesWayToAGrowingUpload(t *testing.T) {
	onChangedNode(t, 9000+7900, notStarted("ann"), func(n *testNode) {
		ann := &program{owner: "ann"}
		n.start(ann, &program{owner: "hog", written: 9000, sandbox: true})
		r := n.mustReserve(lastResort(input(ann, 3436)))
		ann.write(3436)
		if err := r.Resize(n.t.Context(), Amount{Bytes: 3500 * mib}); err != nil {
			t.Errorf("the upload was refused: %v", err)
		}
	})
}

// The owner "hog" has a large task that keeps writing, and many small tasks, one of which ends every two seconds. The
// large task must still be killed before the disk is full.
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

// lateCache is a fake image cache. When it removes an image, the disk's free space rises only one second later.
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

// The hog writes 1,000 MiB a second. The only unused image has 10 MiB.
func TestTheRemovalOfASmallImageDoesNotLetAWriterFillTheDisk(t *testing.T) {
	onNode(t, 8000, func(n *testNode) {
		n.with(func() { n.images = []int64{10} })
		hog := &program{owner: "hog", perSecond: 1000}
		n.start(hog, &program{owner: "ann", written: 1})
		for !hog.wasKilled() {
			time.Sleep(10 * time.Millisecond)
		}
		if s, _ := n.measure(""); s.below(levelFull) {
			t.Errorf("the hog was ended only when %d MiB were free", s.Free.Bytes/mib)
		}
	})
}

// removedSlowly makes the engine take the given time to remove the container of p.
func removedSlowly(p *program, takes time.Duration) nodeChange {
	return func(n *testNode, _ *Config, node *Node) {
		n.freesLate = takes - removalTakes
		node.Attempts = func() (map[task.AttemptID]*Attempt, error) {
			all, err := n.attempts()
			n.with(func() {
				if p.ended() && time.Since(p.endedAt) < takes {
					all[p.id()] = &Attempt{Owner: p.owner, Container: p, HasImage: true, Ended: true, Log: n.cfg.Log}
				}
			})
			return all, err
		}
	}
}

// The hog is killed, and the engine then takes 45 s to remove its container.
func TestNobodyIsEvictedWhileALargerContainerIsBeingRemoved(t *testing.T) {
	hog := &program{owner: "hog", written: 50_000}
	onChangedNode(t, 51_300, removedSlowly(hog, 45*time.Second), func(n *testNode) {
		n.start(hog, &program{owner: "ann", written: 600})
		time.Sleep(2 * time.Minute)
		n.wantEvents("kill hog")
	})
}

// A short task writes 5,000 MiB and exits before the agent has measured its files. The engine takes 20 s to remove its
// container, which frees the space. The agent must wait for that, and must not evict the other task, which is idle.
func TestARestingTaskIsNotEvictedWhileAnUnscannedContainerIsBeingRemoved(t *testing.T) {
	for _, owner := range []string{"ann", "hog"} {
		short := &program{owner: owner}
		onChangedNode(t, 6500, removedSlowly(short, 20*time.Second), func(n *testNode) {
			n.start(short, &program{owner: "ann", written: 600})
			time.Sleep(5 * time.Second)
			short.write(5000)
			short.exit()
			time.Sleep(2 * time.Minute)
			n.wantEvents()
		})
	}
}
