package disk

import (
	"errors"
	"testing"
	"time"
)

func download(owner string, size int64) Request {
	return Request{Kind: Download, Owner: owner, Task: "new", Need: Amount{Bytes: size * mib}, Revoke: func(error) {}}
}

func lastResort(q Request) Request {
	q.LastResort = true
	return q
}

func (n *testNode) mustReserve(q Request) *Reservation {
	n.t.Helper()
	r, err := n.Reserve(n.t.Context(), q)
	if err != nil {
		n.t.Fatalf("%+v: %v", q, err)
	}
	return r
}

// wantAnswer calls n.Reserve(q), and checks the error and how long the call blocks. The last argument is the minimum
// time. The call may take up to two seconds longer.
func (n *testNode) wantAnswer(q Request, want error, after time.Duration) {
	n.t.Helper()
	began := time.Now()
	r, err := n.Reserve(n.t.Context(), q)
	if took := time.Since(began); err != want || took < after || took > after+2*time.Second {
		n.t.Errorf("%+v: got %v after %s, want %v after %s", q, err, took, want, after)
	}
	if err == nil {
		r.Release()
	}
}

// with1000 is the free disk space, in MiB, that a test node needs to download 1,000 MiB. It is 1,000 plus the 1,280 MiB
// that downloads must always leave free.
const with1000 = 2280

func TestASlowDownloadDoesNotKeepItsSpaceFromOthers(t *testing.T) {
	onNode(t, with1000, func(n *testNode) {
		n.mustReserve(download("slow", 900))
		n.wantAnswer(download("ann", 100), nil, 0)
		n.wantAnswer(lastResort(download("ann", 2000)), ErrNoSpace, 0)
		n.wantAnswer(download("ann", 500), ErrTryElsewhere, firstTryTimeout)
		n.wantAnswer(lastResort(download("ann", 500)), nil, reservationLifetime-firstTryTimeout-time.Second)
	})
}

func TestUnusedImagesGoForAReservationThatCanFit(t *testing.T) {
	onNode(t, 9000, func(n *testNode) {
		n.with(func() { n.images = []int64{2000, 2000, 2000} })
		n.wantAnswer(download("ann", 200_000), ErrNoSpace, 0)
		n.wantAnswer(Request{Kind: SaveCopy, Need: Amount{Bytes: 2000 * mib}}, ErrNoSpace, 0)
		if len(n.images) != 3 {
			t.Errorf("%d images are left, want all", len(n.images))
		}
		n.wantAnswer(Request{Kind: Input, Need: Amount{Bytes: 2000 * mib}}, nil, 0)
		if len(n.images) != 2 {
			t.Errorf("%d images are left, want 2", len(n.images))
		}
	})
}

func TestADownloadIsRevokedBeforeTheDiskIsShort(t *testing.T) {
	onNode(t, with1000, func(n *testNode) {
		var revoked error
		q := download("ann", 10)
		q.Revoke = func(why error) { revoked = why }
		r := n.mustReserve(q)
		if err := r.Resize(n.t.Context(), Amount{Bytes: 1001 * mib}); err != ErrNoSpace {
			t.Errorf("got %v for a size that does not fit, want a refusal", err)
		}
		n.with(func() { n.partial = 1001 })
		time.Sleep(2 * slowPause)
		r.Abort()
		if !errors.As(revoked, new(*Overflow)) || !n.isHealthy() {
			t.Errorf("the download was revoked with %v, and the node says %q", revoked, n.unhealthy)
		}
		// The disk has room for 1,000 MiB again, because the layers of the aborted download have been deleted.
		n.wantAnswer(download("ann", 1000), nil, 0)
	})
}

func TestOnlyALargerOwnerGivesWayToAReservation(t *testing.T) {
	onNode(t, with1000+5000, func(n *testNode) {
		box := &program{owner: "hog", written: 5000, sandbox: true}
		n.start(box)
		n.wantAnswer(lastResort(download("hog", 2000)), ErrNoSpace, 0)
		n.wantAnswer(lastResort(download("ann", 5500)), ErrNoSpace, 0)
		n.wantAnswer(download("ann", 2000), ErrTryElsewhere, firstTryTimeout)
		if box.isBlocked() || !n.isHealthy() {
			t.Fatal("the sandbox was asked to give way")
		}
		n.SetQueuedOwners([]string{"ann"})
		time.AfterFunc(maxDelay/2, func() {
			if !box.isBlocked() || n.isHealthy() {
				t.Error("the sandbox is not blocked, or the node takes tasks meanwhile")
			}
		})
		n.wantAnswer(lastResort(download("ann", 2000)), nil, maxDelay+removalTakes)
		time.Sleep(freeSpaceDelay + longestPause)
		if !box.wasKilled() || !n.isHealthy() {
			t.Errorf("the sandbox was ended: %t, and the node says %q", box.wasKilled(), n.unhealthy)
		}
	})
}

func TestProgramsGetTimeToEndBeforeTheyGiveWayToAReservation(t *testing.T) {
	onNode(t, with1000+5000, func(n *testNode) {
		n.start(&program{owner: "hog", written: 5000})
		n.wantAnswer(lastResort(download("ann", 2000)), nil, taskEndTimeout+removalTakes)
	})
}

func TestACleanupThatFreesNothingDoesNotHoldReservationsUp(t *testing.T) {
	onNode(t, with1000, func(n *testNode) {
		n.with(func() {
			n.images = []int64{10}
			n.hangs = true
		})
		n.wantAnswer(download("ann", 900), nil, firstTryTimeout)
		n.wantAnswer(download("ann", 2000), ErrTryElsewhere, firstTryTimeout)
	})
}

func TestAReservationThatHasEndedCannotGrow(t *testing.T) {
	onNode(t, with1000, func(n *testNode) {
		r := n.mustReserve(download("ann", 10))
		r.Release()
		if err := r.Resize(n.t.Context(), Amount{Bytes: 900 * mib}); err != ErrNoSpace {
			t.Errorf("got %v, want a refusal", err)
		}
		n.wantAnswer(download("bob", 900), nil, 0)
	})
}

func TestWithoutAMeasurableDiskEverythingIsGranted(t *testing.T) {
	m := New(Config{DataDir: "/no/such/directory"})
	done := make(chan struct{})
	t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		m.Run(t.Context(), Node{EngineDirs: func() (string, string) { return "", "" }})
	}()
	if _, err := m.Reserve(t.Context(), download("ann", 1<<30)); err != nil {
		t.Error(err)
	}
	if s, ok := Measure("/"); !ok || s.Free.Bytes > s.Size.Bytes || s.Size.Bytes <= 0 {
		t.Errorf("got %+v for the root's disk", s)
	}
}

// The owner "cat" needs disk space to download an image. A sandbox is being saved, which takes a temporary copy of
// 3,000 MiB. Cancelling the save deletes the copy and frees enough. So the large sandbox of the owner "hog" must not be
// evicted.
func TestASaveIsCancelledForAReservationBeforeASandboxIsEvicted(t *testing.T) {
	onNode(t, 28_000, func(n *testNode) {
		n.start(&program{owner: "hog", written: 20_000, sandbox: true})
		deleteCopy := func(error) {
			n.with(func() {
				n.empty += 3000
				n.events = append(n.events, "copy")
			})
		}
		n.mustReserve(Request{Kind: SaveCopy, Need: Amount{Bytes: 3000 * mib}, Revoke: deleteCopy})
		n.with(func() { n.empty -= 3000 })
		n.wantAnswer(lastResort(download("cat", 5000)), nil, 0)
		n.wantEvents("copy")
	})
}

// An upload of input files needs disk space, and a sandbox has filled the disk. If bob's running task will free enough
// space when it ends, the Manager waits for that task first. Otherwise the Manager must evict the sandbox at once,
// because a real upload gives up after 20 s.
func TestASandboxIsEvictedAtOnceUnlessOtherTasksWillFreeEnough(t *testing.T) {
	for written, wantGrantAfter := range map[int64]time.Duration{1: 0, 2000: taskEndTimeout} {
		onNode(t, 92_000+written, func(n *testNode) {
			n.start(&program{owner: "hog", written: 90_000, sandbox: true}, &program{owner: "bob", written: written})
			q := Request{Kind: Input, Dir: "/d", Owner: "ann", Task: "new", Need: Amount{Bytes: 2000 * mib}}
			n.wantAnswer(lastResort(q), nil, wantGrantAfter+maxDelay+removalTakes)
			n.wantEvents("kill hog")
		})
	}
}

// The owner "hog" has a sandbox that fills most of the disk, so the image download of the owner "ann" has to wait for
// space. Meanwhile the node keeps taking tasks, and hog starts a short task every second. The sandbox must be killed
// anyway.
func TestShortTasksDoNotProtectTheirOwnersSandbox(t *testing.T) {
	onNode(t, 92_000, func(n *testNode) {
		box := &program{owner: "hog", written: 90_000, sandbox: true}
		n.start(box)
		n.SetQueuedOwners([]string{"ann"})
		go n.Reserve(n.t.Context(), lastResort(download("ann", 5000))) // synctest.Test waits for this goroutine.
		for range 60 {
			n.start(&program{owner: "hog", perSecond: 1, endedAt: time.Now().Add(time.Second)})
			time.Sleep(time.Second)
		}
		if !box.wasKilled() {
			t.Error("the sandbox still runs")
		}
	})
}
