package place_test

import (
	"fmt"
	"strings"
	"testing"

	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
)

// limit makes a key with ceilings. Its tasks have the key as their owner.
func (w *world) limit(key string, c access.Ceilings) {
	w.t.Helper()
	w.all(state.PutKey{Key: access.Key{ID: key, Role: access.Run, Hash: "h", Ceilings: c}})
}

func (w *world) change(key string, c access.Ceilings, fields ...string) {
	w.t.Helper()
	w.all(state.UpdateKey{Key: access.Key{ID: key, Ceilings: c}, Fields: fields})
}

func TestAnOwnerAtItsCeilingDelaysNobody(t *testing.T) {
	w := newWorld(t)
	w.node("n1", "a")
	w.limit("ann", access.Ceilings{Running: 2})
	for i := range 5 {
		w.submitAs(task.ID(fmt.Sprint("a", i)), of("ann"))
	}
	w.submitAs("b0", of("bob"))
	p := place.NewPlanner(w.sn(), place.Hints{})
	if got := p.Place(0); len(got) != 3 {
		t.Fatalf("got %v, want two tasks of ann and one of bob", got)
	} else if w.place(got); w.sn().WaitingOf("ann").Running != 2 {
		t.Errorf("got %+v", w.sn().WaitingOf("ann"))
	}
	p.Update(w.sn())
	if got := p.Place(0); len(got) != 0 || !p.Served() {
		t.Errorf("got %v, and room for others: %v", got, p.Served())
	}
	late := aTask("a9")
	if _, ok := p.Submit(late); ok || !p.AtCeiling(late) {
		t.Error("a new task goes beyond the ceiling")
	}
	bobs := aTask("b1")
	bobs.Owner = "bob"
	if _, ok := p.Submit(bobs); !ok {
		t.Error("bob has to wait for ann's ceiling")
	}
	because, position := place.Explain(w.sn(), place.Hints{}, "a3")
	if want := "this key may run 2 tasks at a time, and 2 run (an admin can change this with `ecsctl keys update ann --max-running`)"; because != want || position != 2 {
		t.Errorf("got %q at position %d, want %q", because, position, want)
	}
	if got := w.demand(); got != 0 {
		t.Errorf("%d more agents are wanted for tasks that would wait there, too", got)
	}
	w.change("ann", access.Ceilings{}, access.FieldRunning)
	if got := place.Place(w.sn(), place.Hints{}, 0); len(got) != 1 { // three of four CPUs were in use
		t.Errorf("got %v after the ceiling was lifted", got)
	}
}

// A task that needs much of the ceiling would wait for ever if smaller ones went first.
func TestALargeTaskIsNotPassedUnderACeiling(t *testing.T) {
	w := newWorld(t)
	w.node("n1", "a")
	w.limit("ann", access.Ceilings{MilliCPU: 2000})
	w.submit("small0")
	w.place(place.Place(w.sn(), place.Hints{}, 0))
	w.submit("large", size(2000, 1<<30))
	w.submit("small1")
	if got := place.Place(w.sn(), place.Hints{}, 0); len(got) != 0 {
		t.Errorf("got %v", got)
	}
	because, _ := place.Explain(w.sn(), place.Hints{}, "small1")
	if !strings.HasPrefix(because, "task large comes before it and waits: the tasks of this key may reserve 2000m CPU together; the running ones have 1000m, and it needs 2000m") {
		t.Errorf("got %q", because)
	}
	// After the ceiling was lowered the large task can't run any more. The others can.
	w.finishOne()
	w.change("ann", access.Ceilings{MilliCPU: 1000}, access.FieldCPU)
	if got := chosen(w.sn(), place.Hints{}); len(got) != 1 || got["small1"] == "" {
		t.Errorf("got %v", got)
	}
}

func TestWeightsDivideTheCluster(t *testing.T) {
	w := newWorld(t)
	w.node("n1", "a", capacity(9000, 64<<30))
	w.limit("ann", access.Ceilings{Weight: 2})
	for i := range 20 {
		w.submitAs(task.ID(fmt.Sprint("a", i)), of("ann"))
		w.submitAs(task.ID(fmt.Sprint("b", i)), of("bob"))
	}
	w.place(place.Place(w.sn(), place.Hints{}, 0))
	if a, b := w.sn().WaitingOf("ann").Running, w.sn().WaitingOf("bob").Running; a != 6 || b != 3 {
		t.Errorf("ann with weight 2 has %d tasks running and bob %d, want 6 and 3", a, b)
	}
}

// A task without a node holds up nobody, not even the others of its owner.
func TestATaskWithoutANodeDoesNotUseUpACeiling(t *testing.T) {
	w := newWorld(t)
	w.node("n1", "a")
	w.limit("ann", access.Ceilings{MilliCPU: 3000})
	w.submit("small0")
	w.place(place.Place(w.sn(), place.Hints{}, 0))
	w.submit("lost", size(3000, 1<<30), zones("gone"))
	w.submit("small1")
	if got := chosen(w.sn(), place.Hints{}); len(got) != 1 || got["small1"] == "" {
		t.Errorf("got %v", got)
	}
}

// Others need not queue behind tasks that wait only for a ceiling, whenever a task ends.
func TestACeilingKeepsOthersOutOfTheQueue(t *testing.T) {
	w := newWorld(t)
	w.node("n1", "a")
	w.limit("ann", access.Ceilings{Running: 1})
	w.submitAs("b0", of("bob"))
	w.submit("a0")
	w.submit("a1")
	p := place.NewPlanner(w.sn(), place.Hints{})
	w.place(p.Place(0))
	p.Update(w.sn())
	p.Place(0)
	w.finishOne() // bob's
	p.Update(w.sn())
	if !p.Served() {
		t.Error("new tasks of everybody wait for ann's ceiling")
	}
}
