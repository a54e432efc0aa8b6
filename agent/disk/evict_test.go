package disk

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/internal/wait"
)

// When the disk is nearly full, the agent kills a program of the owner who uses the most space. Each test case lists
// the running programs. The first one must be killed, and all others must survive.
func TestTheOwnerWhoHoldsTheMostGivesWay(t *testing.T) {
	for name, all := range map[string][]*program{
		"with several small tasks": {{owner: "hog", written: 900}, {owner: "hog", written: 800}, {owner: "ann", written: 1500}},
		"with a slow scan":         {{owner: "hog", written: 9000, scanTakes: 3 * time.Second}, {owner: "ann", written: 900}},
		"with an image":            {{owner: "hog", written: 900, image: "own"}, {owner: "ann", written: 1000}},
		"without a limit":          {{owner: "hog", written: 900}, {owner: "hog", written: 2000, limit: 3000}},
		"beside a shared image": {
			{owner: "hog", written: 900}, {owner: "ann", written: 1, image: "base"}, {owner: "bob", written: 1, image: "base"},
		},
	} {
		empty := int64(700)
		for _, p := range all {
			empty += p.written
		}
		onNode(t, empty, func(n *testNode) {
			n.with(func() { n.freesLate = time.Second })
			n.start(all...)
			time.Sleep(time.Minute)
			for i, p := range all {
				if p.wasKilled() != (i == 0) {
					t.Errorf("%s: program %d was killed: %t", name, i, p.wasKilled())
				}
			}
			if !n.isHealthy() {
				t.Errorf("%s: the node takes no tasks after the shortage", name)
			}
		})
	}
}

func TestThingsGiveWayInTheirOrder(t *testing.T) {
	onNode(t, 20_000, func(n *testNode) {
		revoke := func(what string) func(error) {
			return func(error) { n.with(func() { n.events = append(n.events, what) }) }
		}
		copied := n.mustReserve(Request{Kind: SaveCopy, Revoke: revoke("copy")})
		n.with(func() {
			n.partial = 10
			n.images = []int64{10, 10}
			// Deleting the layers of failed downloads does not work at first, as can happen when Docker is busy. These
			// layers must still be deleted before any complete image.
			n.dropFails = dropTries - 1
		})
		n.start(&program{owner: "hog", written: 19_500})
		time.Sleep(3 * time.Second)
		copied.Release()
		time.Sleep(time.Minute)
		n.wantEvents("copy", "partial", "image", "image", "kill hog")
	})
}

func TestAnEngineThatHangsDoesNotProtectAWriter(t *testing.T) {
	onNode(t, 20_000, func(n *testNode) {
		n.with(func() {
			n.images = []int64{10}
			n.hangs = true
		})
		hog := &program{owner: "hog", written: 19_500}
		n.start(hog)
		time.Sleep(time.Minute)
		if hog.wasKilled() {
			t.Error("the program was killed although the removal of an image may only be slow")
		}
		hog.write(19_900)
		time.Sleep(2 * time.Second)
		if !hog.wasKilled() {
			t.Error("the program that has filled the disk still runs")
		}
	})
}

func TestNobodyGivesWayForTheFilesOfAProgramThatHasExited(t *testing.T) {
	for _, scanTakes := range []time.Duration{0, 700 * time.Millisecond, 3 * time.Second} {
		for _, exitsAfter := range []time.Duration{0, time.Second, time.Hour} {
			for _, written := range []int64{200, 900} {
				onNode(t, 9100+written, func(n *testNode) {
					ann, hog := &program{owner: "ann", written: written}, &program{owner: "hog", scanTakes: scanTakes}
					n.start(ann, hog)
					time.Sleep(1500 * time.Millisecond)
					n.with(func() {
						hog.written = 9000
						hog.endedAt = time.Now().Add(exitsAfter)
					})
					time.Sleep(time.Minute)
					if ann.wasKilled() || !n.isHealthy() {
						t.Errorf("scan %s, exit after %s, %d MiB of ann: ann was killed: %t, the node is healthy: %t",
							scanTakes, exitsAfter, written, ann.wasKilled(), n.isHealthy())
					}
				})
			}
		}
	}
}

func TestTheEndedTasksOfAnOwnerGoBeforeItsRunningOnes(t *testing.T) {
	onNode(t, 10_000, func(n *testNode) {
		running, ended := &program{owner: "ann", written: 2000}, &program{owner: "ann"}
		n.start(running, ended)
		time.Sleep(2 * time.Second)
		needed := n.RemovalsNeeded()
		if wait.IsClosed(needed) {
			t.Error("removals are needed on a disk with much space")
		}
		ended.write(3000)
		ended.exit()
		time.Sleep(removalTakes/2 + 100*time.Millisecond)
		running.write(6900)
		time.Sleep(time.Minute)
		if running.wasKilled() || !wait.IsClosed(needed) {
			t.Errorf("got the events %q, and removals were needed: %t", n.events, wait.IsClosed(needed))
		}
	})
}

func TestSlowScansDoNotProtectAProgramThatHasMostOfTheDisk(t *testing.T) {
	onNode(t, 60_200, func(n *testNode) {
		hog := &program{owner: "hog", written: 60_000}
		n.start(hog, &program{owner: "ann", scanTakes: time.Hour})
		time.Sleep(longestPause + 2*urgentScanTimeout)
		if !hog.wasKilled() {
			t.Error("the program was not killed")
		}
	})
}

func TestAFastWriterDoesNotGiveWayBeforeALargerOwnerIsScanned(t *testing.T) {
	onNode(t, 42_000, func(n *testNode) {
		hog := &program{owner: "hog", written: 40_000, scanTakes: 3 * time.Second}
		ann := &program{owner: "ann", perSecond: 1000}
		n.start(hog, ann)
		time.Sleep(scanTimeout)
		if ann.wasKilled() || !hog.wasKilled() {
			t.Errorf("got the events %q, want only the hog killed", n.events)
		}
	})
}

func TestNobodyIsEndedForFilesThatNoTaskHasWritten(t *testing.T) {
	onNode(t, 1000, func(n *testNode) {
		small := &program{owner: "ann", written: 300}
		n.start(small)
		time.Sleep(longGrace + time.Minute)
		want := "the disk with /d is nearly full: 1000MiB are free, and tasks need 1GiB"
		if small.wasKilled() || n.whyUnhealthy() != want {
			t.Errorf("the program was killed: %t, and the node says %q", small.wasKilled(), n.whyUnhealthy())
		}
		for _, free := range []int64{1500, 1600} {
			n.with(func() { n.empty = free + small.written })
			time.Sleep(2 * time.Second)
			if n.isHealthy() != (free == 1600) {
				t.Errorf("with %d MiB free, the node is healthy: %t", free, n.isHealthy())
			}
		}
		for _, free := range []int64{1000, 1100} {
			n.with(func() { n.empty = free + small.written })
			time.Sleep(recoveryTimeout + 2*time.Second)
			if n.isHealthy() != (free == 1100) {
				t.Errorf("after a minute with %d MiB free, the node is healthy: %t", free, n.isHealthy())
			}
		}
	})
}

func TestASandboxGetsTimeToDeleteFiles(t *testing.T) {
	for name, tt := range map[string]struct {
		free   int64
		other  bool // other is true if a task of another owner runs on the node.
		queued []string
		grace  time.Duration
	}{
		"alone":                      {free: 700, grace: longGrace},
		"its own tasks wait":         {free: 700, queued: []string{"hog"}, grace: longGrace},
		"another owner's tasks wait": {free: 700, queued: []string{"hog", "ann"}, grace: maxDelay},
		"beside another owner":       {free: 700, other: true, grace: maxDelay},
		"alone on a critical disk":   {free: 200, grace: criticalGrace},
		"critical, beside another":   {free: 200, other: true},
		"alone on a full disk":       {free: 10},
	} {
		onNode(t, 9000+tt.free, func(n *testNode) {
			box := &program{owner: "hog", written: 9000, sandbox: true}
			n.start(box)
			if tt.other {
				n.start(&program{owner: "ann"})
			}
			n.SetQueuedOwners(tt.queued)
			time.Sleep(tt.grace)
			if box.wasKilled() || tt.grace > 0 && (!box.isBlocked() || n.isHealthy()) {
				t.Errorf("%s: during its grace, killed: %t, blocked: %t, healthy: %t",
					name, box.wasKilled(), box.isBlocked(), n.isHealthy())
			}
			time.Sleep(2 * time.Second)
			if !box.wasKilled() || !strings.Contains(box.reason, "it had written most: 9000MiB") {
				t.Errorf("%s: after its grace, the reason for its end is %q", name, box.reason)
			}
		})
	}
}

func TestRepeatedShortagesDoNotRenewTheTimeToDeleteFiles(t *testing.T) {
	for pause, wantEnded := range map[time.Duration]bool{2 * time.Second: true, delayMemory + time.Minute: false} {
		onNode(t, 10_000, func(n *testNode) {
			box := &program{owner: "hog", sandbox: true}
			n.start(box, &program{owner: "ann"})
			for range 3 {
				box.write(9300)
				time.Sleep(maxDelay - 2*time.Second)
				box.write(0)
				time.Sleep(pause)
			}
			if box.wasKilled() != wantEnded {
				t.Errorf("with pauses of %s, the sandbox was ended: %t", pause, box.wasKilled())
			}
		})
	}
}

func TestASandboxThatFillsTheDiskWithImagesGivesWayIfOthersWait(t *testing.T) {
	onNode(t, 900, func(n *testNode) {
		var boxes []*program
		for _, image := range []string{"a", "b", "c"} {
			boxes = append(boxes, &program{owner: "hog", image: image, sandbox: true})
		}
		n.start(boxes...)
		for _, queued := range []string{"hog", "ann"} {
			n.SetQueuedOwners([]string{queued})
			time.Sleep(time.Minute)
			if ended := slices.ContainsFunc(boxes, (*program).wasKilled); ended != (queued == "ann") {
				t.Errorf("while %s waits, a sandbox was ended: %t", queued, ended)
			}
		}
	})
}

func TestScansForAReservationDoNotDecideALaterShortage(t *testing.T) {
	onNode(t, 10_000, func(n *testNode) {
		ann, hog := &program{owner: "ann", written: 2000}, &program{owner: "hog", scanTakes: 500 * time.Millisecond}
		n.start(ann, hog)
		// synctest.Test, which onNode calls, waits for this goroutine to end.
		go n.Reserve(n.t.Context(), lastResort(download("cat", 9000)))
		time.Sleep(2 * scanTimeout)
		hog.write(7200)
		time.Sleep(time.Minute)
		if ann.wasKilled() || !hog.wasKilled() {
			t.Errorf("got the events %q, want only the hog killed", n.events)
		}
	})
}

func TestASandboxIsEndedOnlyAsTheLastResort(t *testing.T) {
	for name, tt := range map[string]struct {
		limit int64
		// sizes lists the successive sizes of the sandbox's files, in MiB. Each size lasts two minutes. A size of
		// 10,000 fills the disk.
		sizes          []int64
		blocked, ended bool
	}{
		"far beyond its limit":       {10, []int64{5000, 5000, 5000, 5000}, false, false},
		"it grows further":           {10, []int64{20, 3000, 3010, 3010}, true, false},
		"it deletes files":           {10, []int64{20, 30, 5}, false, false},
		"it grows despite the block": {10, []int64{20, 30, 600, 1200}, true, true},
		"the node is short":          {0, []int64{9700, 9700}, true, false},
		"it frees the node's disk":   {0, []int64{9700, 100, 100, 100}, false, false},
		"the node stays short":       {0, []int64{9700, 9700, 9700}, true, true},
	} {
		onNode(t, 10_000, func(n *testNode) {
			box := &program{owner: "hog", limit: tt.limit, sandbox: true}
			n.start(box)
			for _, size := range tt.sizes {
				box.write(size)
				time.Sleep(2 * time.Minute)
			}
			if box.isBlocked() != tt.blocked || box.wasKilled() != tt.ended {
				t.Errorf("%s: got blocked %t and ended %t", name, box.isBlocked(), box.wasKilled())
			}
		})
	}
}

func TestMetricsDoNotDelayTheScansThatProtectTheDisk(t *testing.T) {
	onNode(t, 10_000, func(n *testNode) {
		hog := &program{owner: "hog", written: 7, scanTakes: 500 * time.Millisecond}
		n.start(hog)
		for _, want := range []int64{0, 7} {
			if used, _ := n.DiskUse(n.t.Context(), hog.id()); used.Bytes != want*mib {
				t.Errorf("got %d bytes, want %d MiB", used.Bytes, want)
			}
			time.Sleep(time.Second)
		}
		hog.write(9500)
		time.Sleep(2 * time.Second)
		if !hog.wasKilled() {
			t.Error("the program that has filled the disk still runs")
		}
	})
}

func TestAScanThatOutlastsItsProgramDoesNotForgetItsFiles(t *testing.T) {
	many := Amount{Inodes: 9000}
	for name, late := range map[string]scanResult{
		"its end is not known yet":    {of: &tracked{written: many}},
		"its files are being removed": {of: &tracked{written: many, endedAt: time.Now()}, size: Amount{Inodes: 50}},
	} {
		late.of.Attempt = new(Attempt)
		new(scanner).finish(late)
		if late.of.written != many {
			t.Errorf("%s: the program has %+v, want %+v", name, late.of.written, many)
		}
	}
}
