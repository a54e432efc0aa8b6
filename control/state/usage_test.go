package state_test

import (
	"bytes"
	"math"
	"slices"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
)

// totalUsage adds up the days of each owner.
func totalUsage(sn *state.Snapshot) map[string]state.Usage {
	totals := make(map[string]state.Usage)
	for u := range sn.UsageSince(0) {
		sum := totals[u.Owner]
		totals[u.Owner] = state.Usage{Tasks: sum.Tasks + u.Tasks, Attempts: sum.Attempts + u.Attempts,
			ReservedCPU: sum.ReservedCPU + u.ReservedCPU, ReservedMemory: sum.ReservedMemory + u.ReservedMemory}
	}
	return totals
}

func restored(t *testing.T, sn *state.Snapshot) *state.Snapshot {
	t.Helper()
	s := state.NewStore(state.Limits{})
	if err := s.Restore(bytes.NewReader(written(t, sn))); err != nil {
		t.Fatal(err)
	}
	return s.Snapshot()
}

// The random commands repeat reports, lose nodes and delete records, and the run passes midnight.
func TestUsageIsTheSumOverAllAttempts(t *testing.T) {
	m := newModel(t, 5)
	m.w.now = time.Date(2026, 1, 2, 23, 55, 0, 0, time.UTC)
	latest := make(map[uint64]*task.Task) // by Seq, also after it was deleted
	for range 3000 {
		m.w.all(m.batchCommand(), m.place(), m.command(), m.finish())
		for _, k := range slices.AppendSeq(slices.Clone(m.w.sn().Over()), m.w.sn().Unfinished()) {
			latest[k.Seq] = k
		}
	}
	want, stored := make(map[string]state.Usage), make(map[string]int64)
	for _, k := range latest {
		sum := want[k.Owner]
		if k.State == task.Finished {
			sum.Tasks++
		}
		for _, a := range k.Attempts {
			if span := a.EndedAt.Sub(a.PlacedAt).Milliseconds(); a.Outcome != "" {
				sum.Attempts++
				sum.ReservedCPU += span * k.Spec.Resources.MilliCPU
				sum.ReservedMemory += span * (k.Spec.Resources.Memory >> 20)
			}
		}
		want[k.Owner] = sum
	}
	for k := range m.w.sn().Newest(0) {
		stored[k.Owner] += state.StoredBytes(k)
	}
	if kept := len(slices.Collect(m.w.sn().Newest(0))); want["ann"].Attempts < 20 || kept >= len(latest) {
		t.Fatalf("the run shows too little: %+v, with %d of %d records kept", want, kept, len(latest))
	}
	for _, sn := range []*state.Snapshot{m.w.sn(), restored(t, m.w.sn())} {
		for owner, sum := range want {
			if got := totalUsage(sn)[owner]; got != sum || sn.StoredBy(owner) != stored[owner] {
				t.Errorf("%s: got %+v and %d bytes, want %+v and %d", owner, got, sn.StoredBy(owner), sum, stored[owner])
			}
		}
	}
}

func TestAnAttemptIsDividedAmongItsDays(t *testing.T) {
	w := newWorld(t)
	w.register("n1")
	midnight := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	w.now = midnight.Add(-12 * time.Second) // each entry takes a second, so it is placed 10 s before
	attempt := w.live("t", "n1")
	w.now = midnight.Add(29 * time.Second)
	w.must(state.Finish{AttemptID: attempt, Result: task.Result{Outcome: task.Exited, HasExit: true, Usage: task.Usage{CPU: 4*time.Second + time.Microsecond, MemoryPeak: 9<<20 + 1}}})
	day := state.DayOf(midnight)
	for _, want := range []state.Usage{
		{Day: day - 1, Owner: "ann", ReservedCPU: 2_500_000, UsedCPU: 1_000_000, ReservedMemory: 2_560_000, UsedMemory: 100_000},
		{Day: day, Owner: "ann", Tasks: 1, Attempts: 1, ReservedCPU: 7_500_000, UsedCPU: 3_000_001, ReservedMemory: 7_680_000, UsedMemory: 300_000},
	} {
		if got := restored(t, w.sn()).UsageOf("ann", want.Day); got == nil || *got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestUsageIsLimitedButSurvivesAWrongClockAndWrongReports(t *testing.T) {
	w := newWorld(t)
	w.register("n1")
	run := func(lasts time.Duration) {
		attempt := w.live("t", "n1")
		w.now = w.now.Add(lasts)
		w.must(state.Finish{AttemptID: attempt, Result: task.Result{Outcome: task.Exited, Usage: task.Usage{CPU: -1, MemoryPeak: math.MaxInt64}}})
		w.must(state.Forget{Tasks: []task.ID{"t"}})
	}
	for range 200 {
		run(24 * time.Hour)
	}
	today := state.DayOf(w.now)
	run(10 * 365 * 24 * time.Hour)
	if days := slices.Collect(w.sn().UsageSince(0)); len(days) > 120 {
		t.Errorf("%d days are kept", len(days))
	}
	if u := w.sn().UsageOf("ann", today-state.UsageDays); u == nil || u.Tasks != 1 || u.UsedCPU != 0 || u.UsedMemory != math.MaxInt64 {
		t.Errorf("got %+v for the oldest day that is shown", u)
	}
}
