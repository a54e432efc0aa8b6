package place_test

import (
	"fmt"
	"testing"
	"time"

	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/task"
)

func of(owner string) func(*task.Task) { return func(t *task.Task) { t.Owner = owner } }

// finishOne ends the running task that was accepted first.
func (w *world) finishOne() {
	w.t.Helper()
	var first *task.Task
	for t := range w.sn().Unfinished() {
		if t.State != task.Pending && (first == nil || t.Seq < first.Seq) {
			first = t
		}
	}
	w.all(state.Finish{AttemptID: first.Live().AttemptID(first.ID), Result: task.Result{Outcome: task.Exited, HasExit: true}})
}

// Somebody who asks for little gets the next free room, however many tasks of others wait.
func TestALongQueueDoesNotDelayOtherOwners(t *testing.T) {
	w := newWorld(t)
	w.node("n1", "a")
	for i := range 100 {
		w.submitAs(task.ID(fmt.Sprint("a", i)), of("ann"))
	}
	w.place(place.Place(w.sn(), place.Hints{}, 0))
	for i := range 3 {
		w.submitAs(task.ID(fmt.Sprint("b", i)), of("bob"))
	}
	var order []task.ID
	for range 6 {
		w.finishOne()
		for _, d := range place.Place(w.sn(), place.Hints{}, 0) {
			order = append(order, d.Task)
			w.place([]state.Decision{d})
		}
	}
	// Of four places each has two from then on, and it is ann's tasks that end here.
	if got, want := fmt.Sprint(order), "[b0 b1 a4 a5 a6 a7]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestOwnersWithEqualSharesTakeTurns(t *testing.T) {
	w := newWorld(t)
	w.node("n1", "a", capacity(1000, 8<<30)) // room for one task
	for i := range 3 {
		for _, owner := range []string{"zoe", "ann", "bob"} {
			w.submitAs(task.ID(fmt.Sprint(owner, i)), of(owner))
		}
	}
	var order []task.ID
	for range 9 {
		d := place.Place(w.sn(), place.Hints{}, 0)
		order = append(order, d[0].Task)
		w.place(d)
		w.finishOne()
	}
	if got, want := fmt.Sprint(order), "[zoe0 ann0 bob0 zoe1 ann1 bob1 zoe2 ann2 bob2]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A task that needs a whole node is placed although smaller ones never stop coming.
func TestALargeTaskGetsANodeOfItsOwn(t *testing.T) {
	w := newWorld(t)
	w.node("n1", "a")
	w.node("n2", "a")
	p := place.NewPlanner(w.sn(), place.Hints{})
	for i := range 8 {
		w.submit(task.ID(fmt.Sprint("early", i)))
	}
	p.Update(w.sn())
	w.place(p.Place(0))
	w.submit("large", size(4000, 1<<30))
	for i := range 100 {
		w.submit(task.ID(fmt.Sprint("small", i)))
		w.finishOne()
		p.Update(w.sn())
		w.place(p.Place(0))
		if w.sn().Task("large").State != task.Pending {
			if i < 20 {
				t.Errorf("placed after %d small tasks, want some room for them first", i)
			}
			p.Update(w.sn())
			if p.Kept() != 0 {
				t.Error("the node is still kept free")
			}
			return
		}
	}
	t.Error("100 small tasks were placed before it")
}

// A submitted task is placed at once only if it takes nobody's place.
func TestServedMeansThatNoWaitingTaskFits(t *testing.T) {
	w := newWorld(t)
	w.node("n1", "a")
	p := place.NewPlanner(w.sn(), place.Hints{})
	check := func(when string, want bool) {
		t.Helper()
		p.Update(w.sn())
		if got := p.Served(); got != want {
			t.Errorf("%s: got %v, want %v", when, got, want)
		}
	}
	check("no task waits", true)
	w.submit("t")
	w.submit("large", size(3500, 1))
	check("tasks were not considered yet", false)
	w.place(p.Place(0))
	check("the large one does not fit", true)
	if _, ok := p.Submit(aTask("u")); !ok {
		t.Error("a submitted task that fits was not placed")
	}
	p.Settle("u")
	check("its decision failed, and the large one still does not fit", true)
	w.finishOne()
	check("there is more room", false)
}

// The cost of looking for room does not depend on the number of tasks that wait for the same.
func TestALongQueueCostsNothing(t *testing.T) {
	steps := func(waiting int) int {
		w := newWorld(t)
		w.node("n1", "a")
		var all []state.Command
		for i := range waiting {
			all = append(all, state.Submit{Task: aTask(task.ID(fmt.Sprint("t", i)))})
		}
		w.all(all...)
		p := place.NewPlanner(w.sn(), place.Hints{})
		w.place(p.Place(0))
		before := p.Steps()
		for range 10 {
			p.Update(w.sn())
			p.Place(0)
		}
		return p.Steps() - before
	}
	if few, many := steps(10), steps(900); many > 2*few {
		t.Errorf("%d steps with 900 waiting tasks and %d with 10", many, few)
	}
}

// A node that is kept free for a task goes to the task of the same owner that comes before it and
// needs the same.
func TestAKeptNodeIsNotBlockedByAnEqualTask(t *testing.T) {
	w := newWorld(t)
	w.node("n1", "a")
	p := place.NewPlanner(w.sn(), place.Hints{})
	for i := range 4 {
		w.submit(task.ID(fmt.Sprint("early", i)))
	}
	p.Update(w.sn())
	w.place(p.Place(0))
	w.submit("large", size(4000, 1<<30))
	for i := 0; p.Kept() == 0; i++ {
		w.submit(task.ID(fmt.Sprint("small", i)))
		w.finishOne()
		p.Update(w.sn())
		w.place(p.Place(0))
	}
	w.submit("urgent", size(4000, 1<<30), func(s *task.Spec) { s.Priority = 1 })
	for range 4 {
		w.finishOne()
		p.Update(w.sn())
		w.place(p.Place(0))
	}
	if w.sn().Task("urgent").State == task.Pending {
		t.Error("the node is free, and no task gets it")
	}
}

// No node is kept free for a task that can never run there.
func TestNoNodeWithTooFewProcessIDsIsKept(t *testing.T) {
	w := newWorld(t)
	w.node("few", "a", func(n *task.Node) { n.Capacity.Pids = 2000 })
	w.node("many", "a")
	p := place.NewPlanner(w.sn(), place.Hints{})
	for i := range 8 {
		w.submit(task.ID(fmt.Sprint("early", i)))
	}
	p.Update(w.sn())
	w.place(p.Place(0))
	w.submit("large", size(4000, 1<<30), func(s *task.Spec) { s.Resources.Pids = 3000 })
	for i := range 100 {
		w.submit(task.ID(fmt.Sprint("small", i)))
		w.finishOne()
		p.Update(w.sn())
		w.place(p.Place(0))
	}
	if w.sn().Task("large").State == task.Pending {
		t.Error("100 small tasks were placed before it")
	}
}

// A node with a task that may run for days is not kept free: the rest of it would be idle as long.
func TestNoNodeWithALongTaskIsKept(t *testing.T) {
	w := newWorld(t)
	w.node("n1", "a")
	w.put("long", "n1", func(s *task.Spec) { s.Timeouts.Run = 24 * time.Hour })
	w.put("early", "n1", size(3000, 1<<30))
	w.submit("large", size(4000, 1<<30))
	p := place.NewPlanner(w.sn(), place.Hints{})
	last := task.ID("early")
	for i := range 100 {
		next := task.ID(fmt.Sprint("small", i))
		w.submit(next, size(3000, 1<<30))
		w.all(state.Finish{AttemptID: w.sn().Task(last).Live().AttemptID(last), Result: task.Result{Outcome: task.Exited, HasExit: true}})
		p.Update(w.sn())
		w.place(p.Place(0))
		if w.sn().Task(next).State == task.Pending {
			t.Fatalf("task %d finds no room beside the long one", i)
		}
		last = next
	}
}
