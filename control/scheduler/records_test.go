package scheduler

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/test/fake/schedules"
)

// Owners finish different numbers of small or large tasks.
func TestNoOwnerWithinItsShareLosesARecord(t *testing.T) {
	const most, owners = 40, 4
	for seed := range uint64(30) {
		random, r := rand.New(rand.NewPCG(seed, 0)), &record{T: t, store: state.NewStore(state.Limits{})}
		for owner := range owners {
			spec := task.Spec{Image: "busybox:1", Command: []string{strings.Repeat("x", random.IntN(2)*random.IntN(50_000))}}.WithDefaults(task.V2, false)
			for i := range 1 + random.IntN(1+random.IntN(60)) {
				id := task.ID(fmt.Sprint(owner, "-", i))
				r.apply(time.Now(), state.Submit{Task: &task.Task{ID: id, Owner: fmt.Sprint(owner), Spec: spec}})
				r.apply(time.Now(), state.Stop{Task: id, Outcome: task.Cancelled})
			}
		}
		before := r.Snapshot()
		if _, err := (&Scheduler{state: r}).limitRecords(t.Context(), recordsOf(r.Snapshot(), false, 999_999_999_999_999)); err != nil || r.Snapshot() != before {
			t.Fatalf("seed %d: a huge limit has deleted records: %v", seed, err)
		}
		for more := true; more; {
			more, _ = (&Scheduler{state: r}).limitRecords(t.Context(), recordsOf(r.Snapshot(), false, most))
		}
		after := r.Snapshot()
		if n := after.Counts(); n.Finished > most || n.FinishedBytes > state.RecordBytes(most) ||
			n != before.Counts() && n.Finished < most && n.FinishedBytes < state.RecordBytes(most)-60_000 {
			t.Errorf("seed %d: %+v are left of %+v, want just as many as fit", seed, n, before.Counts())
		}
		for had := range before.Records() {
			modest := had.Count <= most/owners && had.Bytes <= state.RecordBytes(most)/owners
			if modest && after.Task(task.ID(had.Owner+"-0")) == nil || after.Task(task.ID(fmt.Sprint(had.Owner, "-", had.Count-1))) == nil {
				t.Errorf("seed %d: the owner with %+v has lost a record that it should keep", seed, had)
			}
		}
	}
}

func TestTheNewestRunOfAScheduleKeepsItsRecords(t *testing.T) {
	s := schedules.New(t)
	s.Monthly("a")
	run := s.Cancel(s.Start("a"))
	other := s.Cancel(s.Batch(state.Batch{Items: 10}))
	old := recordsOf(s.Snapshot(), true, 10).surplus(10, func(r state.Records) int64 { return int64(r.Count) })
	if len(old) != 2 || !strings.HasPrefix(string(old[0]), string(other)) {
		t.Errorf("got %v, want two items of %s and none of %s", old, other, run)
	}
}
