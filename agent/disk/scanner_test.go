package disk

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"ecs/agent/runtime"
)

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

// The owner "hog" has a sandbox with so many files that measuring their size takes 30 s. The owner "ann" then fills
// nearly all the rest of the disk, but still uses far less than hog. Only the sandbox must be killed.
func TestASmallerOwnerIsNotEvictedForASandboxWithManyFiles(t *testing.T) {
	for name, tt := range map[string]struct {
		rests   time.Duration // rests is the time from the sandbox's start until the owner "ann" writes.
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

func withPartialScans() nodeChange {
	return changeAttempts(func(a *Attempt) { a.Container = partialScan{a.Container.(*program)} })
}

// scanOf is a container with a custom scan.
type scanOf struct {
	*program
	scan func(context.Context) (runtime.Written, error)
}

func (s scanOf) Written(ctx context.Context) (runtime.Written, error) { return s.scan(ctx) }

// The sandbox has so many files that a scan takes 55 s. After half an hour it begins to write 20 MiB a second.
func TestASandboxWithManyFilesIsBlockedBeforeItIsEnded(t *testing.T) {
	onChangedNode(t, 100_000, withPartialScans(), func(n *testNode) {
		box := &program{owner: "ann", written: 98_900, sandbox: true, scanTakes: 55 * time.Second}
		n.start(box)
		time.Sleep(30 * time.Minute)
		for size := int64(98_900); !box.isBlocked() && !box.wasKilled(); size += 2 {
			box.write(size)
			time.Sleep(100 * time.Millisecond)
		}
		if box.wasKilled() {
			t.Errorf("the sandbox was ended without having been blocked: %s", box.reason)
		}
	})
}

// Slow scans of other sandboxes must not keep the Manager from finding the task that fills the disk. The owner "ann"
// has 8 sandboxes of 300 MiB, and scanning the files of each takes 30 s. The owner "hog" then writes 7500 MiB. None of
// ann's sandboxes may be killed.
func TestSlowScansDoNotKeepTheWriterFromBeingScanned(t *testing.T) {
	const runs = 20 // The order of the scans is random.
	wrong := 0
	for range runs {
		onChangedNode(t, 20_000, withPartialScans(), func(n *testNode) {
			var boxes []*program
			for range 8 {
				boxes = append(boxes, &program{owner: "ann", written: 300, sandbox: true, scanTakes: 30 * time.Second})
			}
			n.start(boxes...)
			earlier := &program{owner: "bob", written: 11_000}
			n.start(earlier)
			time.Sleep(5 * time.Second)
			earlier.exit()
			time.Sleep(15 * time.Minute)
			n.with(func() { n.empty = 10_000 })
			time.Sleep(3 * time.Second)
			hog := &program{owner: "hog"}
			n.start(hog)
			time.Sleep(2 * time.Second)
			hog.write(7500)
			time.Sleep(15 * time.Second)
			for _, box := range boxes {
				if box.wasKilled() {
					wrong++
					break
				}
			}
		})
	}
	if wrong > 0 {
		t.Errorf("ann lost a sandbox in %d of %d runs", wrong, runs)
	}
}

// A sandbox of the owner "hog" uses 40,000 MiB. Scanning its files takes 0.9 s on a quiet disk, but 20 s once the owner
// "ann" starts to fill the disk. The slow scans time out and find only part of the files. The Manager must keep the
// size from the earlier complete scan, and so must kill hog's sandbox and not ann's task.
func TestAnIncompleteScanDoesNotReplaceACompleteOne(t *testing.T) {
	var busy atomic.Bool
	change := changeAttempts(func(a *Attempt) {
		if p := a.Container.(*program); p.sandbox {
			a.Container = scanOf{p, func(ctx context.Context) (runtime.Written, error) {
				q := &program{node: p.node, written: 40_000, scanTakes: 900 * time.Millisecond}
				if busy.Load() {
					q.scanTakes = 20 * time.Second
				}
				return partialScan{q}.Written(ctx)
			}}
		}
	})
	onChangedNode(t, 55_000, change, func(n *testNode) {
		box, ann := &program{owner: "hog", written: 40_000, sandbox: true}, &program{owner: "ann"}
		n.start(box, ann)
		time.Sleep(10 * time.Minute)
		busy.Store(true)
		ann.write(14_100)
		time.Sleep(4 * time.Second)
		ann.write(14_900)
		time.Sleep(time.Minute)
		n.wantEvents("kill hog")
	})
}

// The disk is 85 % free, and nobody writes to it.
func TestARestingSandboxIsNotScannedAgainAndAgain(t *testing.T) {
	var scans atomic.Int64
	counting := changeAttempts(func(a *Attempt) {
		p := a.Container.(*program)
		a.Container = scanOf{p, func(ctx context.Context) (runtime.Written, error) {
			scans.Add(1)
			return p.Written(ctx)
		}}
	})
	onChangedNode(t, 100_000, counting, func(n *testNode) {
		n.start(&program{owner: "ann", written: 12_000, sandbox: true, scanTakes: 500 * time.Millisecond})
		time.Sleep(time.Hour)
		if got := scans.Load(); got > 5 {
			t.Errorf("the sandbox was scanned %d times in an hour", got)
		}
	})
}

// The task of the owner "hog" used most of the disk when its files were last scanned, but has since deleted them. The
// task of "ann" then suddenly fills the disk. The agent must kill only ann's task, despite the outdated scan.
func TestAnOldScanDoesNotGetATaskEvicted(t *testing.T) {
	onNode(t, 100_000, func(n *testNode) {
		hog, ann := &program{owner: "hog", written: 70_000, scanTakes: 100 * time.Millisecond}, &program{owner: "ann"}
		n.start(hog, ann)
		time.Sleep(time.Minute)
		hog.write(0)
		n.with(func() { n.empty = 60_000 })
		time.Sleep(time.Minute)
		ann.write(59_900)
		time.Sleep(time.Minute)
		n.wantEvents("kill ann")
	})
}
