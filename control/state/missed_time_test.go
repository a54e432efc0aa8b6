package state_test

import (
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
)

// placeMovedBox saves the sandbox for a move, and places it again.
func (w *world) placeMovedBox() task.AttemptID {
	w.saveBox("a", task.PauseMove)
	return w.place("box", "boxes")
}

// missedDeadlines lists the orders in which a saved sandbox, its deadline and a failure can meet.
// Each leaves it paused.
var missedDeadlines = []struct {
	name, cause string
	happen      func(*world)
}{
	{"a move waits in a full cluster", "resume_failed", func(w *world) {
		w.saveBox("a", task.PauseMove)
		w.stopBoxAfter(time.Hour)
	}},
	{"the scheduler is faster than the stop", "resume_failed", func(w *world) {
		w.saveBox("a", task.PauseMove)
		w.now = w.now.Add(time.Hour)
		attempt := w.task("box").LastAttempt() + 1
		late := state.Decision{Task: "box", Attempt: attempt, Node: "boxes", Epoch: w.node("boxes").Epoch}
		w.must(state.Place{Decisions: []state.Decision{late}})
	}},
	{"the deadline comes during the start", "resume_failed", func(w *world) {
		id := w.placeMovedBox()
		w.stopBoxAfter(time.Hour)
		w.must(state.Progress{AttemptID: id, StartedAt: w.now})
		w.finish(id, task.DeadlineExceeded)
	}},
	{"the start is faster than the stop", "resume_failed", func(w *world) {
		id := w.placeMovedBox()
		w.now = w.now.Add(time.Hour)
		w.must(state.Progress{AttemptID: id, StartedAt: w.now})
		w.finish(id, task.DeadlineExceeded)
	}},
	{"the new node is lost", "resume_failed", func(w *world) {
		w.placeMovedBox()
		w.stopBoxAfter(time.Hour)
		w.loseBox()
	}},
	{"the deadline comes between the save and the end of the container", "resume_failed", func(w *world) {
		w.must(w.saving("box", "a", task.PauseMove))
		w.stopBoxAfter(time.Hour)
		w.finish(w.attemptOf("box"), task.Paused)
		w.stopBoxAfter(0)
	}},
	{"the stop is faster than the loss", "lost", func(w *world) {
		w.saveRunning("a")
		w.stopBoxAfter(time.Hour)
		w.loseBox()
	}},
	{"a sandbox that ran through an outage cannot be paused", "lost", func(w *world) {
		w.saveRunning("a")
		w.now = w.now.Add(time.Hour)
		w.must(state.Stop{Task: "box", Outcome: task.DeadlineExceeded, Missed: true})
		w.stopBoxAfter(time.Minute)
		w.finish(w.attemptOf("box"), task.DeadlineExceeded)
	}},
	{"the loss is faster than the stop", "lost", func(w *world) {
		w.saveRunning("a")
		w.now = w.now.Add(time.Hour)
		w.loseBox()
	}},
	{"a resume after a loss reaches its queue limit", "resume_failed", func(w *world) {
		w.saveRunning("a")
		w.loseBox()
		w.resumeBox()
		w.now = w.now.Add(2 * time.Hour)
		w.must(state.Expire{Tasks: []task.ID{"box"}})
	}},
	{"a lost sandbox expires during an outage", "lost", func(w *world) {
		w.saveRunning("a")
		w.loseBox()
		w.now = w.now.Add(2 * time.Hour)
		w.must(state.Stop{Task: "box", Outcome: task.DeadlineExceeded, Missed: true})
	}},
}

// addMissedTime lets a sandbox miss its deadline in each way, and then ends it.
func addMissedTime(w *world) {
	for _, c := range missedDeadlines {
		w.runBox("box")
		c.happen(w)
		w.wantBox(c.cause)
		w.all(state.Stop{Task: "box", Outcome: task.Cancelled}, state.Forget{Tasks: []task.ID{"box"}})
	}
}

func TestASandboxThatCannotRunAtItsDeadlineIsKeptForItsPausedTimeout(t *testing.T) {
	for _, c := range missedDeadlines {
		t.Run(c.name, func(t *testing.T) {
			w := imageWorld(t)
			w.runBox("box")
			c.happen(w)
			w.stopBoxAfter(task.DefaultPaused - time.Minute)
			w.wantBox(c.cause)
			w.stopBoxAfter(time.Minute)
			w.wantBox("deadline_exceeded")
			if left := digestsOf(w, "boxer"); left != "" {
				t.Errorf("the blobs %s are left", left)
			}
		})
	}
}

func TestAMovedSandboxThatRunsUntilItsDeadlineEnds(t *testing.T) {
	for waited, delay := range map[time.Duration]time.Duration{30 * time.Second: 0, 50 * time.Minute: 50 * time.Minute} {
		w := imageWorld(t)
		w.runBox("box")
		deadline := w.task("box").Deadline()
		w.saveBox("a", task.PauseMove)
		w.now = w.now.Add(waited)
		w.startBox("box")
		if got := w.task("box").Deadline().Sub(deadline); got.Round(10*time.Second) != delay {
			t.Errorf("after a wait of %s the deadline is %s later, want %s", waited, got, delay)
		}
		w.stopBoxAfter(time.Hour)
		w.finish(w.attemptOf("box"), task.DeadlineExceeded)
		w.wantBox("deadline_exceeded")
	}
}
