package place_test

import (
	"fmt"
	"testing"
	"time"

	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/task"
)

// fullBesideBroken returns a fleet whose working nodes are busy for a time. The image "app" fails on the other nodes.
func fullBesideBroken(t *testing.T, working, broken int, busy time.Duration) *fleet {
	f := newFleet(t, working)
	f.blame = task.BlameSource
	f.fails = func(n task.NodeID, t *task.Task) (task.Outcome, time.Duration) {
		if n >= nodeID(working) && t.Spec.Image == "app" {
			return task.ImageUnavailable, 5 * time.Second
		}
		return "", 0
	}
	f.runs = busy
	f.add("bob", "other", 2*working)
	f.run(time.Second)
	f.runs = time.Second
	for i := range broken {
		f.node(nodeID(working+i), "0")
	}
	return f
}

func waitsAnHour(t *task.Task) { t.Spec.Timeouts.Queue = time.Hour }

func TestATaskBesideBrokenNodesTakesTheFirstFreeCapacity(t *testing.T) {
	for broken := 1; broken <= 3; broken++ {
		for _, busy := range []time.Duration{8 * time.Minute, 8*time.Minute + 20*time.Second} {
			t.Run(fmt.Sprint(broken, "/", busy), func(t *testing.T) {
				f := fullBesideBroken(t, 10-broken, broken, busy)
				id := f.addEdited(waitsAnHour)
				f.run(busy + 7*time.Second)
				f.want(id, task.Exited)
			})
		}
	}
}

func TestTheTimeOnABrokenNodeDoesNotUseUpTheQueueTimeout(t *testing.T) {
	f := fullBesideBroken(t, 1, 1, 7*time.Second)
	id := f.addEdited(func(t *task.Task) { t.Spec.Timeouts.Queue = 4 * time.Second })
	f.run(10 * time.Second)
	f.want(id, task.Exited)
}

func TestAnOutageOnTheOnlyFreeNodeHoldsUpNoOtherImage(t *testing.T) {
	f := fullBesideBroken(t, 2, 1, time.Hour)
	f.add("ann", "app", 100)
	f.run(10 * time.Second)
	other := f.add("ann", "other", 1)
	f.run(8 * time.Second)
	f.want(other, task.Exited)
}

func TestAnOutageThatFollowsTheFaultOfTwoNodesGetsItsWholeWait(t *testing.T) {
	f := fullBesideBroken(t, 1, 2, 10*time.Minute)
	id := f.addEdited(waitsAnHour)
	f.run(9 * time.Minute)
	f.outage(3 * time.Minute)
	f.run(5 * time.Minute)
	f.want(id, task.Exited)
}

func TestATaskOutlastsARegistryThatFailsAgainAndAgain(t *testing.T) {
	f := newFleet(t, 3)
	f.runs = 20 * time.Second
	for range 40 {
		f.addEdited(func(t *task.Task) { t.Spec.Timeouts.Queue = 2 * time.Minute })
	}
	for range 5 {
		f.outage(2 * time.Minute)
		f.run(3 * time.Minute)
	}
	for _, id := range f.ids {
		f.want(id, task.Exited)
	}
	f.wantNoneAside()
}

// BenchmarkARoundDuringAnOutage measures the scheduler while 100,000 tasks of one owner wait for their registry.
func BenchmarkARoundDuringAnOutage(b *testing.B) {
	f := newFleet(b, 100)
	f.outage(time.Hour)
	for round := range 100 {
		var submits []state.Command
		for i := range 1000 {
			submits = append(submits, state.Submit{Task: aTask(task.ID(fmt.Sprint(round, "-", i)), image("app"))})
		}
		f.commit(submits...)
	}
	f.run(6 * time.Second)
	for b.Loop() {
		f.now = f.now.Add(time.Microsecond)
		f.planner.SetTime(f.now)
		f.planner.Place(0)
		place.ReviewOutages(f.planner, 500)
	}
}
