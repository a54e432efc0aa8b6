package spool

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"ecs/internal/task"
)

// unit is the size of an output in these tests. It is more than a head, so it needs a file.
const unit = 10_000

func attemptNamed(id string) task.AttemptID {
	return task.AttemptID{Task: task.ID(id), Attempt: 1, Epoch: 1}
}

// printing returns the live entry of a task that has printed so many units.
func printing(s *Spool, owner, id string, units int) *Entry {
	e := s.Create(attemptNamed(id), 1<<20)
	e.ChargeTo(owner)
	for range units {
		_, _ = e.Stdout().Write(filler(unit, 1))
	}
	return e
}

// handOver receives one unit of output that finished some time ago.
func handOver(s *Spool, owner, id string, age time.Duration) error {
	out := filler(unit, 1)
	taking, err := s.Receive(attemptNamed(id), owner, time.Now().Add(-age), heldOf(out), Held{}, Held{})
	if err != nil {
		return err
	}
	return errors.Join(taking.Write(Stdout, out), taking.Keep())
}

func wantTasks(t *testing.T, s *Spool, want ...string) {
	t.Helper()
	var got []string
	for tok := range s.mu.records {
		got = append(got, string(tok.Task))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("got the output of %v, want that of %v", got, want)
	}
}

// eachLimit runs a test with a spool that is full at four outputs of one unit: once because of
// their size, and once because of their number. restart opens the spool again.
func eachLimit(t *testing.T, test func(t *testing.T, restart func() *Spool)) {
	for name, l := range map[string]struct {
		bytes   int64
		entries int
	}{"bytes": {4 * unit, heldEntries}, "entries": {1 << 30, 4}} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			test(t, func() *Spool {
				s := openAt(t, dir, l.bytes)
				s.entries = l.entries
				return s
			})
		})
	}
}

func TestUploadedOutputDoesNotDisplaceTheOnlyCopyOfAnOlderOne(t *testing.T) {
	eachLimit(t, func(t *testing.T, restart func() *Spool) {
		s := restart()
		printing(s, "bob", "only", 1).Finish()
		for i := range 6 {
			e := printing(s, "bob", fmt.Sprint("uploaded", i), 1)
			e.Finish()
			e.EvictFirst()
		}
		wantTasks(t, s, "only", "uploaded0", "uploaded1", "uploaded5")
	})
}

func TestTheOwnerWithTheMostLosesItsOldestOutput(t *testing.T) {
	eachLimit(t, func(t *testing.T, restart func() *Spool) {
		s := restart()
		printing(s, "alice", "a1", 1).Finish()
		for i := range 6 {
			printing(s, "bob", fmt.Sprint("b", i), 1).Finish()
		}
		wantTasks(t, s, "a1", "b3", "b4", "b5")
		s = restart()
		printing(s, "bob", "b6", 1).Finish()
		wantTasks(t, s, "a1", "b4", "b5", "b6")
		printing(s, "carol", "c1", 1).Finish()
		wantTasks(t, s, "a1", "b5", "b6", "c1")
		printing(s, "dave", "d1", 1).Finish()
		printing(s, "erin", "e1", 1).Finish() // all have the same, so the oldest goes
		wantTasks(t, s, "b6", "c1", "d1", "e1")
	})
}

func TestReceivedOutputDisplacesOnlyOwnersThatHoldMore(t *testing.T) {
	eachLimit(t, func(t *testing.T, restart func() *Spool) {
		s := restart()
		for i := range 4 {
			printing(s, "bob", fmt.Sprint("b", i), 1).Finish()
		}
		if err := handOver(s, "alice", "a1", 5*time.Hour); err != nil {
			t.Fatalf("got %v for old output of an owner that has none", err)
		}
		s = restart()
		if err := handOver(s, "bob", "b-old", time.Hour); !errors.Is(err, ErrFull) {
			t.Errorf("got %v for output that is older than the rest of its owner's, want ErrFull", err)
		}
		wantTasks(t, s, "a1", "b1", "b2", "b3")
		if err := handOver(s, "bob", "b4", 0); err != nil {
			t.Error(err)
		}
		wantTasks(t, s, "a1", "b2", "b3", "b4")
	})
}

func TestEachLimitHasItsOwnLargestOwner(t *testing.T) {
	s := openAt(t, t.TempDir(), 8*unit)
	s.entries = 4
	printing(s, "large", "l1", 4).Finish()
	for i := range 4 {
		printing(s, "many", fmt.Sprint("m", i), 1).Finish()
	}
	wantTasks(t, s, "l1", "m1", "m2", "m3")
	printing(s, "other", "o1", 2).Finish()
	wantTasks(t, s, "m1", "m2", "m3", "o1")
}

func TestRunningTasksDisplaceNoOwnerThatHoldsLess(t *testing.T) {
	dir := t.TempDir()
	s := openAt(t, dir, 4*unit)
	printing(s, "alice", "a1", 1).Finish()
	name := printing(s, "bob", "b1", 2).Name()
	s.Abandon()
	s = openAt(t, dir, 4*unit)
	e, _, _, err := s.Reopen(attemptNamed("b1"), name, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	e.ChargeTo("bob")
	printing(s, "carol", "c1", 1).Finish()
	if out, _ := printing(s, "bob", "b2", 1).Finish(); out.Kept != task.HeadBytes {
		t.Errorf("got %d bytes kept, want only the head", out.Kept)
	}
	wantTasks(t, s, "a1", "b1", "b2", "c1")
}

func TestRunningTasksOfOneOwnerLeaveRoomForOthers(t *testing.T) {
	const limit = 32 * smallWindow
	data := filler(fewKept+smallWindow/2, 1)
	for name, kept := range map[string]int64{"buffers of attached clients": fewKept, "kept output": 1 << 30} {
		t.Run(name, func(t *testing.T) {
			s := openAt(t, t.TempDir(), limit)
			s.window = smallWindow
			run := func(owner string, id task.AttemptID, kept int64) *Entry {
				e := s.Create(id, kept)
				e.ChargeTo(owner)
				e.AwaitReader()
				_, _ = e.Stdout().Write(data)
				return e
			}
			var running []*Entry
			for i := range 100 {
				running = append(running, run("greedy", attemptNamed(fmt.Sprint("g", i)), kept))
			}
			if _, used := s.Usage(); used < limit/4*3-smallWindow || used > limit/4*3 {
				t.Errorf("one owner holds %d bytes of %d, want three quarters", used, limit)
			}
			if out, _ := run("other", liveAttemptID, fewKept).Finish(); out.Kept != fewKept || wantAttached(t, s, data) != len(data)-fewKept {
				t.Errorf("another owner keeps %d bytes of %d, or its attached client misses output", out.Kept, fewKept)
			}
			for _, e := range running {
				e.Finish()
			}
			run("greedy", attemptNamed("later"), 1<<30)
			if out, _ := run("greedy", attemptNamed("last"), 1<<30).Finish(); out.Truncated {
				t.Error("the tasks that have finished still count as running")
			}
		})
	}
}

func TestASpoolThatIsFullOfSmallOutputTakesALargerOne(t *testing.T) {
	s := openAt(t, t.TempDir(), 16*unit)
	for i := range 16 {
		printing(s, fmt.Sprint("owner", i), fmt.Sprint("t", i), 1).Finish()
	}
	if out, _ := printing(s, "large", "l1", 3).Finish(); out.Kept != 3*unit {
		t.Errorf("got %d bytes kept, want all", out.Kept)
	}
}

func TestOutputWithoutAnOwnerCountsAsThatOfOneOwner(t *testing.T) {
	eachLimit(t, func(t *testing.T, restart func() *Spool) {
		s := restart()
		for i := range 4 {
			printing(s, "", fmt.Sprint("old", i), 1).Finish() // its meta file is like that of an earlier version
		}
		s = restart()
		wantTasks(t, s, "old0", "old1", "old2", "old3")
		for i := range 5 {
			printing(s, "bob", fmt.Sprint("b", i), 1).Finish()
		}
		wantTasks(t, s, "b3", "b4", "old2", "old3")
	})
}

func TestOwnersWithoutOutputAreForgotten(t *testing.T) {
	s := openAt(t, t.TempDir(), 2*unit)
	for i := range 5 {
		printing(s, fmt.Sprint("owner", i), fmt.Sprint("t", i), 1).Finish()
	}
	printing(s, "live", "l", 1)
	s.Release(attemptNamed("l"))
	taking, err := s.Receive(comes, "dropped", time.Now(), Held{Bytes: unit, Kept: unit}, Held{}, Held{})
	if err != nil {
		t.Fatal(err)
	}
	taking.Drop()
	s.Expire(time.Now().Add(time.Hour), time.Minute)
	if f := &s.mu.files; len(f.owners) != 0 || f.byBytes.Len() != 0 || f.byCount.Len() != 0 || f.bytes != 0 || f.live != 0 || f.count != 0 {
		t.Errorf("got %+v, want nothing left", f)
	}
}

// BenchmarkEviction measures the choice of a victim in a full spool, without any files.
func BenchmarkEviction(b *testing.B) {
	for _, owners := range []int{1, 100, 10_000} {
		b.Run(fmt.Sprint(owners, " owners"), func(b *testing.B) {
			s, err := Open(b.TempDir(), heldEntries*unit, slog.New(slog.DiscardHandler))
			if err != nil {
				b.Fatal(err)
			}
			n := 0
			add := func() {
				n++
				e := printing(s, fmt.Sprint(n%owners), fmt.Sprint(n), 0)
				s.reserve(e.record, unit)
				s.finished(e.record, 0)
			}
			for range heldEntries {
				add()
			}
			for b.Loop() {
				add()
			}
		})
	}
}

func TestShortOutputOfFailedAttemptsSurvivesARestartAndDisplacesNoResult(t *testing.T) {
	eachLimit(t, func(t *testing.T, restart func() *Spool) {
		fail := func(s *Spool, id string) {
			e := printing(s, "bob", id, 0)
			_, _ = e.Stderr().Write(filler(task.HeadBytes, 1))
			e.KeepAsEarlier()
			e.Finish()
		}
		s := restart()
		printing(s, "bob", "only", 1).Finish()
		for i := range 3 {
			fail(s, fmt.Sprint("failed", i))
		}
		s = restart()
		wantTasks(t, s, "failed0", "failed1", "failed2", "only")
		fail(s, "failed3")
		wantTasks(t, s, "failed1", "failed2", "failed3", "only")
	})
}

func TestAwaitedOutputGoesFirstOnceItCouldBeRead(t *testing.T) {
	eachLimit(t, func(t *testing.T, restart func() *Spool) {
		s := restart()
		awaited := func(id string) {
			e := printing(s, "team", id, 1)
			e.KeepAsAwaited()
			e.Finish()
		}
		printing(s, "team", "detached", 1).Finish()
		for _, id := range []string{"w1", "w2", "w3"} {
			awaited(id)
		}
		s = restart()
		for _, r := range s.mu.records {
			r.at = r.at.Add(-readWithin)
		}
		for _, id := range []string{"w4", "w5", "w6"} {
			awaited(id)
		}
		wantTasks(t, s, "detached", "w4", "w5", "w6")
		awaited("w7") // the other callers may still be reading
		wantTasks(t, s, "w4", "w5", "w6", "w7")
	})
}
