package history

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/version"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func finished(owner string, node task.NodeID, code int, end time.Time, waited, ran time.Duration) *task.Task {
	return &task.Task{ID: task.ID(fmt.Sprint(end.UnixNano())), Owner: owner, State: task.Finished, SubmittedAt: end.Add(-ran - waited), FinishedAt: end,
		Spec: task.Spec{Resources: task.Resources{MilliCPU: 2000, Memory: 600}}, Timings: task.Timings{Run: ran},
		Attempts: []task.Attempt{{Number: 1, Node: node, Outcome: task.Exited, PlacedAt: end.Add(-ran), EndedAt: end}},
		Result:   &task.Result{Outcome: task.Exited, HasExit: true, ExitCode: code, Attempt: 1, Usage: task.Usage{CPU: ran, MemoryPeak: 60}}}
}

func report(h *History, owner string, running ...*task.Task) Report {
	return h.Report(owner, 1, slices.Values(running))
}

func TestReportEqualsACountOfTheLastHour(t *testing.T) {
	for seed := range uint64(10) {
		random, now := rand.New(rand.NewPCG(seed, 0)), noon
		h := New(func() time.Time { return now })
		var all []*task.Task
		for range 1000 {
			now = now.Add(time.Duration(random.Int64N(int64(20 * time.Second))))
			ran := time.Duration(math.Exp(17 + 13*random.Float64())) // up to three hours
			all = append(all, finished(fmt.Sprint(random.IntN(3)), "n", random.IntN(2), now, 2*ran, ran))
			h.Finished(all[len(all)-1:])
		}
		for _, owner := range []string{AllOwners, "1"} {
			got := report(h, owner)
			var ran []float64
			var failures []task.ID
			for _, tk := range slices.Backward(all) {
				if (owner == AllOwners || tk.Owner == owner) && !tk.FinishedAt.Before(now.Truncate(time.Minute).Add(-59*time.Minute)) {
					if ran = append(ran, 1000*tk.Timings.Run.Seconds()); tk.Failed() {
						failures = append(failures, tk.ID)
					}
				}
			}
			if got.Total.Failed != len(failures) || got.Total.Succeeded != len(ran)-len(failures) ||
				!slices.Equal(got.Failures, failures[:keptFailures]) {
				t.Errorf("seed %d, owner %s: got %+v and %v, want %d failures of %d", seed, owner, got.Total, got.Failures,
					len(failures), len(ran))
			}
			slices.Sort(ran)
			for _, c := range [][2]float64{{got.Total.Ran.P50, ran[(len(ran)-1)/2]}, {got.Total.Waited.P95, 2 * ran[(95*len(ran)-1)/100]}} {
				if math.Abs(c[0]/c[1]-1) > 0.05 {
					t.Errorf("seed %d, owner %s: got a percentile of %g, want %g", seed, owner, c[0], c[1])
				}
			}
		}
		now = now.Add(24 * time.Hour)
		if got := report(h, AllOwners); got.Total.Ran != nil || len(got.Failures)+len(h.owners)+len(h.nodes) > 0 {
			t.Errorf("seed %d: something is left after a day", seed)
		}
	}
}

func TestResourcesCountInTheMinutesInWhichTheyWereHeld(t *testing.T) {
	now := noon.Add(10 * time.Second)
	h := New(func() time.Time { return now })
	h.Finished([]*task.Task{finished("a", "n", 0, noon.Add(-30*time.Second), 0, 90*time.Second)})
	running := func(since time.Duration) *task.Task {
		return &task.Task{Spec: task.Spec{Resources: task.Resources{MilliCPU: 1}}, Attempts: []task.Attempt{{PlacedAt: now.Add(-since)}}}
	}
	minutes := report(h, "a", running(100*time.Hour), running(-time.Hour)).Periods // the leader's clock may be ahead
	for i, want := range map[int][2]api.Capacity{0: {{CPU: 1}}, 56: {{CPU: 1}}, 59: {{CPU: 1}},
		57: {{CPU: 2001, Memory: 600}, {CPU: 1000, Memory: 60}}, 58: {{CPU: 1001, Memory: 300}, {CPU: 500, Memory: 30}}} {
		if m := minutes[i]; m.Reserved != want[0] || m.Used != want[1] {
			t.Errorf("minute %d: got %+v, want %+v", i, m, want)
		}
	}
}

func TestTheLastAttemptsOfEachNodeAreCounted(t *testing.T) {
	h := New(func() time.Time { return noon })
	for _, c := range "AAbA" + strings.Repeat("a", keptAttempts-1) { // A letter is an attempt on that node, and a capital one has failed.
		h.Finished([]*task.Task{finished("o", task.NodeID(c|' '), int(^c&' '), noon, 0, time.Second)})
	}
	if got := h.Nodes(); got["a"].Ended != keptAttempts || got["a"].Failed != 1 || got["b"].Ended != 1 || got["b"].Failed != 0 {
		t.Errorf("got %+v, want one failure among the last attempts of a, and one success of b", got)
	}
}

func TestALargeBatchHidesNoOtherFailure(t *testing.T) {
	h := New(func() time.Time { return noon })
	for i, batch := range slices.Concat([]task.ID{"", "a", ""}, slices.Repeat([]task.ID{"b"}, 20)) {
		tk := finished("o", "n", 1, noon, 0, time.Second)
		tk.ID, tk.Batch = task.ID(fmt.Sprint(i)), batch
		h.Finished([]*task.Task{tk})
	}
	r := report(h, "o")
	if got, want := fmt.Sprint(r.Failures, r.VariedFailures, len(h.owners["o"].failures)), "[22 21 20 19 18 17] [22 2 1 0] 9"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// busyDay returns a history in which each owner has finished a task every so often for 30 hours before noon.
func busyDay(owners int, every time.Duration) *History {
	random, now := rand.New(rand.NewPCG(1, 2)), noon.Add(-30*time.Hour)
	h := New(func() time.Time { return now })
	vary := func() time.Duration { return time.Duration(math.Exp(18 + 7*random.Float64())) } // from 0.07 to 72 s
	for i := 0; now.Before(noon); i++ {
		now = now.Add(every)
		for owner := range owners {
			h.Finished([]*task.Task{finished(fmt.Sprint(owner), "n", i%2, now, vary(), vary())})
		}
	}
	return h
}

func TestSeveralHoursAreReportedByQuarterHour(t *testing.T) {
	h := busyDay(2, 5*time.Minute)
	for _, hours := range []int{2, MaxHours} {
		got := h.Report("1", hours, slices.Values([]*task.Task{}))
		start := noon.Add(15*time.Minute - time.Duration(hours)*time.Hour)
		if len(got.Periods) != 4*hours || !got.Periods[0].Start.Equal(start) || got.Total.Succeeded+got.Total.Failed != 12*hours-2 {
			t.Errorf("%d hours: got %d periods and %+v", hours, len(got.Periods), got.Total)
		}
	}
	if got := len(h.owners["1"].periods); got > 96+60 {
		t.Errorf("an owner has %d periods", got)
	}
}

func TestSnapshotsCarryTheHistoryOnceOlderNodesAreGone(t *testing.T) {
	for logVersion, carried := range map[uint32]bool{9: false, version.Log: true} {
		store, before := state.NewStore(state.Limits{}), busyDay(2, 5*time.Minute)
		command := state.ToWire(state.UseLogVersion{LogVersion: logVersion}, noon)
		command.Rules = logVersion
		entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{command}})
		_, applyErr := store.Apply(1, entry)
		hash, file := store.Snapshot().Hash(), new(bytes.Buffer)
		if err := errors.Join(err, applyErr, store.Snapshot().WriteWithHistory(file, before.Records()), store.Restore(file)); err != nil {
			t.Fatal(err)
		}
		if store.Snapshot().Hash() != hash {
			t.Errorf("log version %d: the history has changed the state", logVersion)
		}
		after := New(before.now)
		after.Restored(store.Snapshot())
		for _, hours := range []int{1, MaxHours} {
			none := slices.Values([]*task.Task{})
			if got, want := after.Report("1", hours, none), before.Report("1", hours, none); reflect.DeepEqual(got, want) != carried {
				t.Errorf("log version %d, %d hours: got %+v from %+v", logVersion, hours, got.Total, want.Total)
			}
		}
	}
}

// BenchmarkRecordsOfAThousandOwners also reports the memory of their history, and its size in a snapshot.
func BenchmarkRecordsOfAThousandOwners(b *testing.B) {
	heap := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc) / (1 << 20)
	}
	for _, every := range []time.Duration{15 * time.Minute, time.Minute} {
		b.Run(fmt.Sprint("a task every ", every), func(b *testing.B) {
			empty := heap()
			h := busyDay(1000, every)
			used, size := heap()-empty, 0
			for _, m := range h.Records() {
				size += proto.Size(m)
			}
			for b.Loop() {
				h.Records()
			}
			b.ReportMetric(used, "heap-MiB")
			b.ReportMetric(float64(size)/(1<<20), "snapshot-MiB")
		})
	}
}
