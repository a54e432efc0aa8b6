package disk

import (
	"testing"
	"time"
)

func TestWhoseFilesMadeAProgramFail(t *testing.T) {
	for name, tt := range map[string]struct {
		// The disk has 100,000 MiB. These fields are the MiB used by files that belong to no task (foreign), by another
		// task (neighbour), and by the task that fails (own).
		foreign, neighbour, own int64
		exitsAfter              time.Duration
		saysNoSpace             bool
		want                    Cause
	}{
		"plenty of space":                {own: 50_000, saysNoSpace: true, want: NotTheDisk},
		"a short disk":                   {foreign: 99_500, own: 10, exitsAfter: time.Second, want: NotTheDisk},
		"a low disk and its own message": {foreign: 98_500, own: 10, saysNoSpace: true, want: OthersFiles},
		"files of no task":               {foreign: 99_950, own: 50, want: OthersFiles},
		"a larger neighbour":             {neighbour: 85_000, own: 15_000, want: OthersFiles},
		"a neighbour that is gone since": {neighbour: 85_000, own: 15_000, exitsAfter: 30 * time.Second, want: OthersFiles},
		"a full disk long ago":           {neighbour: 85_000, own: 15_000, exitsAfter: time.Hour, want: NotTheDisk},
		"its own files, never scanned":   {neighbour: 20_000, own: 80_000, want: OwnFiles},
	} {
		onNode(t, 100_000-tt.foreign, func(n *testNode) {
			failure := Failure{StartedAt: time.Now(), SaysNoSpace: tt.saysNoSpace}
			neighbour, failing := &program{owner: "bob", sandbox: true}, &program{owner: "ann"}
			n.start(neighbour, failing)
			neighbour.write(tt.neighbour)
			time.Sleep(2 * time.Second)
			failing.write(tt.own)
			time.Sleep(tt.exitsAfter)
			failing.exit()
			if got, _ := n.explain(failing, failure); got != tt.want {
				t.Errorf("%s: got cause %d, want %d", name, got, tt.want)
			}
		})
	}
}

func TestATaskIsNotChargedWithForeignFilesThatAppearWhileItRuns(t *testing.T) {
	onNode(t, 50_000, func(n *testNode) {
		failure, failing := Failure{StartedAt: time.Now()}, &program{owner: "ann", written: 10}
		n.start(failing)
		time.Sleep(2 * time.Second)
		n.with(func() { n.empty = 10 })
		failing.exit()
		if got, _ := n.explain(failing, failure); got != OthersFiles {
			t.Errorf("got cause %d, want the files of others", got)
		}
	})
}

func TestALongTaskIsNotChargedWithWhatOthersHaveWrittenAndDeleted(t *testing.T) {
	onNode(t, 50_000, func(n *testNode) {
		failure := Failure{StartedAt: time.Now()}
		neighbour, failing := &program{owner: "bob"}, &program{owner: "ann", written: 10}
		n.start(neighbour, failing)
		for i := range int64(60) {
			neighbour.write(i % 2 * 10_000)
			time.Sleep(2 * time.Second)
		}
		neighbour.write(49_990)
		neighbour.exit()
		failing.exit()
		if got, _ := n.explain(failing, failure); got != OthersFiles {
			t.Errorf("got cause %d, want the files of others", got)
		}
	})
}

func TestOnlyTheSmallTasksOfAnOwnerWhoHasFilledTheDiskAreRetried(t *testing.T) {
	onNode(t, 90_010, func(n *testNode) {
		failure := Failure{StartedAt: time.Now()}
		all := []*program{{written: 31_000}, {written: 30_000}, {written: 29_000}, {written: 10}}
		n.start(all...)
		time.Sleep(2 * time.Second)
		for i, want := range map[int]Cause{1: OwnFiles, 2: OwnFiles, 3: OthersFiles} {
			all[i].exit()
			if got, _ := n.explain(all[i], failure); got != want {
				t.Errorf("program %d: got cause %d, want %d", i, got, want)
			}
		}
	})
}

// A sandbox has nearly filled the disk. Another owner's small task then fills the rest and fails. The sandbox must be
// ended, even though removing the failed task's container would free enough space for new tasks. Otherwise a retry of
// the small task would fill the disk and fail again.
func TestASandboxGivesWayAfterASmallerOwnerHasFailed(t *testing.T) {
	onNode(t, 100_000, func(n *testNode) {
		failure := Failure{StartedAt: time.Now()}
		box := &program{owner: "hog", written: 97_000, sandbox: true, scanTakes: 300 * time.Millisecond}
		failing := &program{owner: "ann"}
		n.start(box, failing)
		time.Sleep(2 * time.Second)
		failing.write(3000)
		failing.exit()
		cause, _ := n.explain(failing, failure)
		time.Sleep(fastPause)
		if cause != OthersFiles || !box.wasKilled() {
			t.Errorf("got cause %d, and the sandbox was ended: %t", cause, box.wasKilled())
		}
		if !n.WasShortSince(n.t.Context(), failure.StartedAt) {
			t.Error("the shortage is forgotten")
		}
	})
}

// The images of the owner hog take most of the disk. A task of the owner ann fills the remaining space and fails. The
// failure must be blamed on other tasks' files, not on ann's own.
func TestATaskIsNotBlamedBesideTheImagesOfALargerOwner(t *testing.T) {
	onNode(t, 15_000, func(n *testNode) {
		failure, ann := Failure{StartedAt: time.Now()}, &program{owner: "ann"}
		for _, image := range "abcdefghijklmnopqrstu" {
			n.start(&program{owner: "hog", image: string(image), sandbox: true})
		}
		n.start(ann)
		time.Sleep(2 * time.Second)
		ann.write(15_000)
		ann.exit()
		if got, _ := n.explain(ann, failure); got != OthersFiles {
			t.Errorf("got cause %d, want the files of others", got)
		}
	})
}

// A sandbox has filled most of the disk, and a smaller task fails when the rest runs out. Like many programs, that task
// deletes its temporary files before it exits. The disk therefore has space again before the slow scan of the sandbox's
// files has finished. The smaller task must still not be blamed for the full disk.
func TestATaskThatCleansUpIsNotBlamedBesideALargerSandbox(t *testing.T) {
	onNode(t, 100_000, func(n *testNode) {
		failure := Failure{StartedAt: time.Now(), SaysNoSpace: true}
		ann := &program{owner: "ann", perSecond: 500}
		n.start(&program{owner: "hog", written: 85_000, sandbox: true, scanTakes: time.Minute}, ann)
		time.Sleep(30*time.Second + 100*time.Millisecond) // The disk is full after 30 s.
		n.with(func() { ann.perSecond = 0 })
		ann.exit()
		if got, _ := n.explain(ann, failure); got != OthersFiles {
			t.Errorf("got cause %d, want the files of others", got)
		}
	})
}

// A failure must be judged by how full the disk was when the program exited, even if the disk has recovered since. The
// agent calls Explain only after it has collected the task's output files, which can take minutes.
func TestAFailureIsJudgedByTheTimeOfTheExit(t *testing.T) {
	onNode(t, 10, func(n *testNode) {
		failure, ann := Failure{StartedAt: time.Now()}, &program{owner: "ann"}
		n.start(ann)
		time.Sleep(2 * time.Second)
		failure.ExitedAt = time.Now()
		n.with(func() { n.empty = 50_000 })
		time.Sleep(2 * failureWindow)
		if got, _ := n.Explain(n.t.Context(), ann.id(), failure); got != OthersFiles {
			t.Errorf("got cause %d, want the files of others", got)
		}
	})
}

// The owner "hog" occupies 70,000 MiB of the disk throughout. The owner "ann" runs two tasks one after the other, so
// she never occupies more than 30,000 MiB at once. She must not be blamed for the full disk.
func TestTasksThatRanOneAfterTheOtherAreNotAddedUp(t *testing.T) {
	onNode(t, 100_000, func(n *testNode) {
		first, second := &program{owner: "ann", written: 28_500}, &program{owner: "ann"}
		n.start(&program{owner: "hog", written: 70_000, sandbox: true}, first)
		time.Sleep(5 * time.Second)
		first.exit()
		time.Sleep(30 * time.Second)
		failure := Failure{StartedAt: time.Now(), SaysNoSpace: true}
		n.start(second)
		time.Sleep(2 * time.Second)
		second.write(30_000)
		second.exit()
		if got, _ := n.explain(second, failure); got != OthersFiles {
			t.Errorf("got cause %d, want the files of others", got)
		}
	})
}
