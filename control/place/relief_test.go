package place_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
)

// batch stores a batch of the image "img", and returns a function that starts its next item.
func (f *farm) batch(items int) (start func()) {
	template := f.next(image("img"))
	template.ID = task.ID(fmt.Sprintf("%0*d", state.BatchIDLength, f.tasks))
	b := &state.Batch{Template: template, Items: items, Parallel: items, PieceCount: 1}
	f.all(state.StoreBatch{ID: template.ID, Begin: b, Pieces: []state.Piece{{}}})
	first := 0
	return func() {
		f.all(state.StartItems{Batch: template.ID, First: first, Items: make([]state.StartedItem, 1)})
		first++
	}
}

// singles returns a function that submits a task of the image "img".
func (f *farm) singles(edit ...func(*task.Spec)) (start func()) {
	return func() { f.all(state.Submit{Task: f.next(append(edit, image("img"))...)}) }
}

// stream runs tasks of the image "img", of which parallel are unfinished at a time, and returns their nodes. A task starts
// after each pause, and its node then has the image.
func (f *farm) stream(start func(), tasks, parallel int, pause time.Duration) (nodes []task.NodeID) {
	var started []task.ID
	for i := range tasks {
		if i >= parallel {
			f.fail(started[i-parallel], task.Exited)
		}
		start()
		d := f.after(pause)[0]
		f.has(d.Node, "img")
		started, nodes = append(started, d.Task), append(nodes, d.Node)
	}
	return nodes
}

func tally(nodes []task.NodeID) map[task.NodeID]int {
	counts := map[task.NodeID]int{}
	for _, id := range nodes {
		counts[id]++
	}
	return counts
}

func TestANodeWithoutTheImageDoesNotStayIdle(t *testing.T) {
	for name, tt := range map[string]struct {
		zones, parallel int
		batch           bool
		pause           time.Duration
	}{
		"batches in three zones":     {zones: 3, parallel: 24, batch: true},
		"a batch with few at a time": {zones: 1, parallel: 4, batch: true},
		"a batch of slow items":      {zones: 1, parallel: 24, batch: true, pause: time.Hour},
		"single tasks":               {zones: 1, parallel: 24},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFarm(t, 4, tt.zones) // n3 is always in the zone of n0
			for _, id := range []task.NodeID{"n0", "n1", "n2"} {
				f.has(id, "img")
			}
			start := f.singles()
			if tt.batch {
				start = f.batch(200)
			}
			nodes := f.stream(start, 200, tt.parallel, tt.pause)
			if got := tally(nodes[100:]); got["n3"] < got["n0"]/2 {
				t.Errorf("got %v for the last 100 tasks, want about as many on n3 as on n0", got)
			}
		})
	}
}

func TestANodeWithoutWarmContainersDoesNotStayIdle(t *testing.T) {
	f := newFarm(t, 2, 1)
	f.has("n0", "img")
	f.has("n1", "img")
	f.planner.SetWarm(map[task.NodeID]map[uint64]int{"n0": {f.next(image("img")).Spec.Shape().Hash(): 100}})
	nodes := f.stream(f.batch(100), 20, 8, 0)
	if got, want := tally(nodes), map[task.NodeID]int{"n0": 19, "n1": 1}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestAnIdleNodeDownloadsNothingWithoutNeed(t *testing.T) {
	never := func(s *task.Spec) { s.Pull = task.PullNever }
	for name, run := range map[string]func(*farm) []task.NodeID{
		"one item at a time":       func(f *farm) []task.NodeID { return f.stream(f.batch(100), 100, 1, 0) },
		"three tasks at a time":    func(f *farm) []task.NodeID { return f.stream(f.singles(), 100, 3, 0) },
		"tasks that must not pull": func(f *farm) []task.NodeID { return f.stream(f.singles(never), 100, 12, 0) },
		"packed tasks":             func(f *farm) []task.NodeID { return f.stream(f.singles(packed), 100, 12, 0) },
	} {
		f := newFarm(t, 2, 1)
		f.has("n1", "img")
		if got := tally(run(f)); got["n0"] > 0 {
			t.Errorf("%s: got %v, want all on n1", name, got)
		}
	}
}

func TestABurstCausesOneDownloadForSixteenItems(t *testing.T) {
	f := newFarm(t, 20, 1)
	if got := tally(f.stream(f.batch(80), 80, 80, 0)); len(got) != 5 {
		t.Errorf("got %v, want 5 nodes", got)
	}
}

// The planner also looks for a node for a task that its owner's ceiling holds back.
func TestATaskThatWaitsForItsCeilingDoesNotUseUpTheTurnOfAnIdleNode(t *testing.T) {
	run := func(looks int) []task.NodeID {
		f := newFarm(t, 2, 1)
		f.has("n0", "img")
		f.all(state.PutKey{Key: access.Key{ID: "ann", Role: access.Run, Hash: "h", Ceilings: access.Ceilings{MilliCPU: 80}}})
		start := f.batch(100)
		for range 40 {
			start()
		}
		var nodes []task.NodeID
		for len(nodes) < 30 {
			for range looks {
				f.planner.SetHints(place.Hints{Images: f.hints.Images})
				for _, d := range f.after(0) {
					nodes = append(nodes, d.Node)
				}
			}
			f.fail(slices.Collect(f.sn().Live())[0].ID, task.Exited)
		}
		return nodes
	}
	if once, often := run(1), run(5); !slices.Equal(once, often) || !slices.Contains(once, "n1") {
		t.Errorf("got %v, and %v with more rounds of placement; want the same, with n1", once, often)
	}
}
