package room

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/test/fake/schedules"
)

func newState(t testing.TB) *schedules.State {
	s := schedules.New(t)
	s.Do(state.UseLogVersion{LogVersion: state.LogVersionPromises})
	return s
}

func aTask(id any, owner string, awaited bool, size int) *task.Task {
	spec := task.Spec{Image: "busybox:1", Command: []string{strings.Repeat("x", size)}, Awaited: awaited}
	return &task.Task{ID: task.ID(fmt.Sprint(owner, "-", id)), Owner: owner, Spec: spec.WithDefaults(task.V2, false)}
}

// finish adds a finished task whose result has been read.
func finish(s *schedules.State, t *task.Task) {
	s.Now = s.Now.Add(time.Millisecond)
	s.Do(state.Submit{Task: t}, state.Stop{Task: t.ID, Outcome: task.Cancelled}, state.NoteRead{Tasks: []task.ID{t.ID}})
}

func aBatch(n int, owner string, items int) *state.Batch {
	t := aTask(n, owner, false, 0)
	t.ID, t.Key = task.ID(fmt.Sprintf("b%0*d", state.BatchIDLength-1, n)), fmt.Sprint(n)
	return &state.Batch{Template: t, Items: items, Parallel: 1, PieceCount: min(items, 1)}
}

func hasCode(err error, code task.Code) bool { return errors.Is(err, &task.Error{Code: code}) }

// Owners read different numbers of small or large results.
func TestNoOwnerWithinItsShareLosesASpareRecord(t *testing.T) {
	const most, owners = 40, 4
	for seed := range uint64(30) {
		random, s := rand.New(rand.NewPCG(seed, 0)), newState(t)
		for owner := range owners {
			size := random.IntN(2) * random.IntN(50_000)
			for i := range 1 + random.IntN(1+random.IntN(60)) {
				finish(s, aTask(i, fmt.Sprint(owner), true, size))
			}
		}
		before, later := s.Snapshot(), s.Now.Add(Grace)
		if len(SurplusTasks(before, 999_999_999_999_999, later, 9))+len(SurplusTasks(before, most, s.Now, 9)) > 0 {
			t.Fatalf("seed %d: records go under a huge limit, or within their grace", seed)
		}
		for old := []task.ID{""}; len(old) > 0; s.Do(state.Forget{Tasks: old}) {
			old = SurplusTasks(s.Snapshot(), most, later, 9)
		}
		after := s.Snapshot()
		if n := after.Counts(); n.Finished > most || n.FinishedBytes > state.RecordBytes(most) ||
			n != before.Counts() && n.Finished < most && n.FinishedBytes < state.RecordBytes(most)-60_000 {
			t.Errorf("seed %d: %+v are left of %+v, want just as many as fit", seed, n, before.Counts())
		}
		for had := range before.Records() {
			modest := had.Count <= most/owners && had.Bytes <= state.RecordBytes(most)/owners
			if modest && after.Task(task.ID(had.Owner+"-0")) == nil {
				t.Errorf("seed %d: the owner with %+v has lost a record", seed, had)
			}
		}
	}
}

func TestOnlyAPlainDetachedResultBecomesSpareByBeingRead(t *testing.T) {
	s := newState(t)
	plain, asked, files := aTask(0, "ann", false, 0), aTask(1, "ann", false, 0), aTask(2, "ann", false, 0)
	asked.Spec.RetentionAsked, files.Spec.Outputs = true, []string{"/out"}
	for detached, want := range map[*task.Task]state.RecordKind{plain: state.Spare, asked: state.Promised, files: state.Promised} {
		finish(s, detached)
		if got := state.KindOf(s.Snapshot().Task(detached.ID)); got != want {
			t.Errorf("%s: got the kind %d, want %d", detached.ID, got, want)
		}
	}
}

func TestUnfinishedTasksAndLargeRecordsUseUpTheRoom(t *testing.T) {
	s := newState(t)
	for i := range 10 {
		s.Do(state.Submit{Task: aTask(i, "queued", false, 0)})
	}
	large := aTask(0, "large", false, 200_000)
	large.Spec.RetentionAsked = true
	finish(s, large)
	for owner, refused := range map[string]bool{"queued": true, "large": true, "new": false} {
		if err := RefuseTask(s.Snapshot(), aTask("x", owner, false, 0), 10); hasCode(err, task.CodeNoRoom) != refused {
			t.Errorf("a detached task of %s: got %v", owner, err)
		}
		sandbox := aTask("x", owner, false, 0)
		sandbox.Spec.Idle = true
		if err := errors.Join(RefuseTask(s.Snapshot(), aTask("x", owner, true, 0), 10), RefuseTask(s.Snapshot(), sandbox, 10)); err != nil {
			t.Errorf("a waiting call or a sandbox of %s: got %v", owner, err)
		}
	}
}

func TestCallersWhoNeverFetchTheirResultsAreBounded(t *testing.T) {
	s := newState(t)
	for i := int64(0); i*200_000 <= state.RecordBytes(leastForBursts); i++ {
		unread := aTask(i, "gone", true, 200_000)
		s.Do(state.Submit{Task: unread}, state.Stop{Task: unread.ID, Outcome: task.Cancelled})
	}
	sn := s.Snapshot()
	if err := RefuseTask(sn, aTask("x", "gone", true, 0), 10); !hasCode(err, task.CodeNoRoom) {
		t.Errorf("got %v, want a refusal", err)
	}
	if err := RefuseTask(sn, aTask("x", "service", true, 0), 10); err != nil || len(SurplusTasks(sn, 10, s.Now.Add(time.Hour), 9)) > 0 {
		t.Errorf("got %v for another owner, or unread results go", err)
	}
}

func TestUntilAnUpgradeIsFinalizedNoTaskIsRefused(t *testing.T) {
	s := schedules.New(t)
	s.Do(state.UseLogVersion{LogVersion: state.LogVersionPromises - 1})
	for i := range 3 {
		finish(s, aTask(i, "ann", false, 0))
	}
	err, old := RefuseTask(s.Snapshot(), aTask("x", "ann", false, 0), 2), SurplusTasks(s.Snapshot(), 2, s.Now.Add(Grace), 9)
	if err != nil || !slices.Equal(old, []task.ID{"ann-0"}) {
		t.Errorf("got %v and %v, want the oldest record to go", err, old)
	}
}

// fill adds an owner's finished tasks under the log version before the promises.
func fill(t *testing.T, count int) *schedules.State {
	s := schedules.New(t)
	s.Do(state.UseLogVersion{LogVersion: state.LogVersionPromises - 1})
	for i := range count {
		old := aTask(i, "ann", false, 0)
		s.Do(state.Submit{Task: old}, state.Stop{Task: old.ID, Outcome: task.Cancelled})
	}
	return s
}

func TestAnUpgradeDeletesNothingThatTheOldLeaderHasKept(t *testing.T) {
	const most = 20
	if got := limitOfOlderNodes(1_000_000); got.count != 1_000_000 || got.bytes < 10_000<<20 {
		t.Errorf("got the limit %+v, want a million records and 10 GiB", got)
	}
	s := fill(t, most)
	for _, version := range []state.UseLogVersion{{LogVersion: state.LogVersionPromises - 1}, {LogVersion: state.LogVersionPromises}} {
		s.Do(version)
		if old := SurplusTasks(s.Snapshot(), most, s.Now.Add(time.Hour), 9); len(old) > 0 {
			t.Errorf("%+v: %v go", version, old)
		}
	}
}

func TestAServiceThatHasFilledTheClusterContinuesAfterAnUpgrade(t *testing.T) {
	s := fill(t, leastForBursts)
	s.Do(state.UseLogVersion{LogVersion: state.LogVersionPromises})
	for _, awaited := range []bool{false, true} {
		if err := RefuseTask(s.Snapshot(), aTask("x", "ann", awaited, 0), leastForBursts); err != nil {
			t.Errorf("awaited is %t: got %v", awaited, err)
		}
	}
}

func TestABatchThatFillsTheRoomCanBeRetried(t *testing.T) {
	s, l, full := newState(t), Limits{MaxFinished: 10}, aBatch(0, "ann", 10)
	full.Parallel = full.Items
	s.Do(state.StoreBatch{ID: full.ID(), Begin: full, Pieces: []state.Piece{{}}})
	s.Cancel(full.ID())
	next := aBatch(1, "ann", 3)
	if err := RefuseBatch(s.Snapshot(), next, l); !hasCode(err, task.CodeNoRoom) {
		t.Errorf("got %v for another batch", err)
	}
	next.RetryOf = full.ID()
	if err := RefuseBatch(s.Snapshot(), next, l); err != nil {
		t.Errorf("got %v for a retry", err)
	}
}

func TestTheOwnerWithTooManyBatchesIsRefused(t *testing.T) {
	s, l := newState(t), Limits{MaxFinished: 10, ItemsMove: true}
	for n := range 5 {
		b := aBatch(n, "ann", 0)
		b.PieceBytes = 100 << 20
		s.Do(state.StoreBatch{ID: b.ID(), Begin: b})
	}
	for owner, refused := range map[string]bool{"ann": true, "bob": false} {
		b := aBatch(9, owner, 1000)
		b.PieceBytes = 100 << 20
		if err := RefuseBatch(s.Snapshot(), b, l); hasCode(err, task.CodeNoRoom) != refused {
			t.Errorf("%s: got %v", owner, err)
		}
	}
	if u := UsageOf(s.Snapshot(), l)[2]; u.Ratio < 0.9 || u.Owner != "ann" || len(SurplusRuns(s.Snapshot(), l)) > 0 {
		t.Errorf("got %+v, or a batch goes", u)
	}
	if err := RefuseBatch(s.Snapshot(), aBatch(9, "bob", 11), Limits{MaxFinished: 10}); !hasCode(err, task.CodeNoStore) {
		t.Errorf("got %v for a batch that can never fit", err)
	}
}

func TestItemsWaitWhenTheirOutputIsLargerThanExpected(t *testing.T) {
	s := newState(t)
	b := aBatch(0, "ann", 1000)
	b.Parallel, b.Template.Spec.Command = b.Items, []string{strings.Repeat("x", 150_000)}
	s.Do(state.StoreBatch{ID: b.ID(), Begin: b, Pieces: []state.Piece{{}}})
	s.Cancel(b.ID())
	if sn := s.Snapshot(); !ItemsOverflow(sn, "ann", 10) || ItemsOverflow(sn, "bob", 10) || ItemsOverflow(sn, "ann", state.UsualRecords) {
		t.Error("want only the items of ann to wait, and only under the small limit")
	}
}

func TestAFrequentScheduleDisplacesOnlyItsOwnRuns(t *testing.T) {
	var runs []*state.Batch
	for n := range 20 {
		b := aBatch(n, []string{"bob", "ann"}[min(n/2, 1)], 1)
		b.Name, b.Template.Seq = []string{"nightly", "frequent"}[min(n/4, 1)], uint64(n)
		runs = append(runs, b)
	}
	old := surplusRuns(slices.Clone(runs), 8, func(*state.Batch) int64 { return 1 })
	if !slices.Equal(old, runs[4:16]) {
		t.Errorf("got %d runs, want the 12 oldest frequent ones", len(old))
	}
}

func TestTheDefaultFollowsTheMemory(t *testing.T) {
	for _, c := range []struct {
		meminfo, limit string
		want           int
	}{
		{"", "", 100_000},
		{"MemTotal:        1000000 kB\nMemFree: 1 kB", "max\n", 100_000},
		{"MemTotal:        8388608 kB", "max\n", 690_000},
		{"MemTotal:       67108864 kB", "", 1_000_000},
		{"MemTotal:       67108864 kB", "2147483648\n", 340_000},
	} {
		files := map[string]string{"/proc/meminfo": c.meminfo, "/proc/self/cgroup": "0::/ecs\n", "/sys/fs/cgroup/ecs/memory.max": c.limit}
		memory := usableMemory(func(file string) ([]byte, error) {
			if files[file] == "" {
				return nil, os.ErrNotExist
			}
			return []byte(files[file]), nil
		})
		if got := maxFinishedFor(memory); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

// BenchmarkManyBatches measures what a further batch costs, and the look at all batches that a full cluster needs.
func BenchmarkManyBatches(b *testing.B) {
	for _, count := range []int{1030, 10_300, 30_000} {
		s, l := newState(b), Limits{MaxFinished: state.UsualRecords}
		for n := range count {
			empty := aBatch(n, "ann", 0)
			s.Do(state.StoreBatch{ID: empty.ID(), Begin: empty})
		}
		next := aBatch(count, "ann", 0)
		b.Run(fmt.Sprint("add/", count), func(b *testing.B) {
			for b.Loop() {
				if err := RefuseBatch(s.Snapshot(), next, l); err != nil {
					b.Fatal(err)
				}
				s.Do(state.StoreBatch{ID: next.ID(), Begin: next}, state.ForgetBatches{Batches: []task.ID{next.ID()}})
			}
		})
		b.Run(fmt.Sprint("scan/", count), func(b *testing.B) {
			for b.Loop() {
				UsageOf(s.Snapshot(), l)
			}
		})
	}
}
