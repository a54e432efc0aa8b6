package history

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func finished(owner string, node task.NodeID, code int, end time.Time, waited, ran time.Duration) *task.Task {
	return &task.Task{ID: task.ID(fmt.Sprint(end.UnixNano())), Owner: owner, State: task.Finished, SubmittedAt: end.Add(-ran - waited), FinishedAt: end,
		Spec: task.Spec{Resources: task.Resources{MilliCPU: 2000, Memory: 600}}, Timings: task.Timings{Run: ran},
		Attempts: []task.Attempt{{Number: 1, Node: node, Outcome: task.Exited, PlacedAt: end.Add(-ran), EndedAt: end}},
		Result:   &task.Result{Outcome: task.Exited, HasExit: true, ExitCode: code, Attempt: 1, Usage: task.Usage{CPU: ran, MemoryPeak: 60}}}
}

func report(h *History, owner string, running ...*task.Task) Report {
	return h.Report(owner, slices.Values(running))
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
			if got.Hour.Failed != len(failures) || got.Hour.Succeeded != len(ran)-len(failures) || !slices.Equal(got.Failures, failures[:keptFailures]) {
				t.Errorf("seed %d, owner %s: got %+v and %v, want %d failures of %d", seed, owner, got.Hour, got.Failures, len(failures), len(ran))
			}
			slices.Sort(ran)
			for _, c := range [][2]float64{{got.Hour.Ran.P50, ran[(len(ran)-1)/2]}, {got.Hour.Waited.P95, 2 * ran[(95*len(ran)-1)/100]}} {
				if math.Abs(c[0]/c[1]-1) > 0.05 {
					t.Errorf("seed %d, owner %s: got a percentile of %g, want %g", seed, owner, c[0], c[1])
				}
			}
		}
		now = now.Add(time.Hour)
		if got := report(h, AllOwners); got.Hour.Ran != nil || len(got.Failures)+len(h.owners)+len(h.nodes) > 0 {
			t.Errorf("seed %d: something is left after an hour", seed)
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
	minutes := report(h, "a", running(100*time.Hour), running(-time.Hour)).Minutes // the leader's clock may be ahead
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
