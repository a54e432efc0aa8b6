package place_test

import (
	"testing"

	"ecs/control/place"
	"ecs/internal/task"
)

func TestANodeGetsNoMoreTasksThanItCanRun(t *testing.T) {
	w := newWorld(t)
	w.node("a", "z", attribute(task.AttributeMaxTasks, "2"))
	for _, id := range []task.ID{"1", "2", "3", "4"} {
		w.submit(id, size(1, 16<<20))
	}
	p := place.NewPlanner(w.sn(), place.Hints{})
	first := p.Place(0)
	if len(first) != 2 {
		t.Fatalf("got %v, want two decisions", first)
	}
	w.place(first)
	p.Update(w.sn())
	if got := append(p.Place(0), place.Place(w.sn(), place.Hints{}, 0)...); len(got) != 0 || w.demand() != 1 {
		t.Errorf("got %v and a demand of %d agents, want no decision and one agent", got, w.demand())
	}
	const want = "0 of 1 node can run it: 1 runs as many tasks as one node can"
	if got, _ := place.Explain(w.sn(), place.Hints{}, "3"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	for _, end := range []bool{false, true} {
		if got := place.FitsWithout(w.sn(), w.sn().Task("3"), func(*task.Task) bool { return end }); got != end {
			t.Errorf("if the others end (%t): got room %t", end, got)
		}
	}
	w.fail("1", task.Exited)
	p.Update(w.sn())
	if got := p.Place(0); len(got) != 1 || got[0].Task != "3" {
		t.Errorf("after the end of a task: got %v, want the next one", got)
	}
}
