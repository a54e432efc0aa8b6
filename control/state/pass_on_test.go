package state_test

import (
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/version"
)

// addFailedStarts passes a task on, sets its node aside, and lets a trial fail there.
func addFailedStarts(w *world) {
	for t := range w.sn().Newest(0) { // makes space in the queue
		w.do(state.Stop{Task: t.ID, Outcome: task.Cancelled})
	}
	w.register("broken")
	w.register("whole")
	once := func(t *task.Task) { t.Owner, t.Spec.Delivery = "passer", task.AtMostOnce }
	offline := task.Result{Outcome: task.ImageUnavailable, Reason: "no answer", Blame: task.BlameNode}
	w.submit("passed", once)
	w.must(state.Finish{AttemptID: w.place("passed", "broken"), Result: offline, PassOn: true})
	w.must(state.Progress{AttemptID: w.place("passed", "whole"), StartedAt: w.now, Disproves: []int32{1}})
	w.submit("misspelled", once)
	w.must(state.Finish{AttemptID: w.place("misspelled", "whole"), Result: task.Result{Outcome: task.ImageNotFound, Reason: "no such image"}, PassOn: true})
	w.must(state.Finish{AttemptID: w.place("misspelled", "broken"), Result: offline})
}

func TestFailedStartsSurviveASnapshot(t *testing.T) {
	w := newWorld(t)
	w.must(state.UseLogVersion{LogVersion: version.Log})
	addFailedStarts(w)
	if got := w.node("broken").SetAside; len(got) != 1 || got[0].Trials != 1 || len(w.node("whole").SetAside) > 0 {
		t.Errorf("got %+v, want only the broken node set aside, with one failed trial", got)
	}
	if got := w.task("misspelled").Result; got.Outcome != task.ImageNotFound || !strings.HasSuffix(got.Reason, "whole)") {
		t.Errorf("got %s: %s, want the caller's mistake and the node that has found it", got.Outcome, got.Reason)
	}
	same(t, w.sn(), w.copy(state.Limits{}).Snapshot())
}
