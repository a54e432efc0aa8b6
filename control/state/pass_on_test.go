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

// addOutage follows addFailedStarts. It ends a task that has waited for its image, and undrains the broken node.
func addOutage(w *world) {
	failed := task.Result{Outcome: task.ImageUnavailable, Reason: "status 502", Blame: task.BlameSource}
	w.submit("waited", func(t *task.Task) { t.Owner = "passer" })
	w.must(state.Finish{AttemptID: w.place("waited", "whole"), Result: failed, PassOn: true})
	w.must(state.Expire{Tasks: []task.ID{"waited"}, Outage: "status 502 for too long"})
	w.must(state.SetNode{Node: "broken", Drain: new(false)})
}

func TestAnOutageIsRecordedAndUndrainingClearsANode(t *testing.T) {
	w := newWorld(t)
	w.must(state.UseLogVersion{LogVersion: version.Log})
	addFailedStarts(w)
	addOutage(w)
	got := w.task("waited")
	if !got.Attempts[0].SourceFailed {
		t.Errorf("got %+v, want that the source has failed", got.Attempts[0])
	}
	if got.Result.Outcome != task.ImageUnavailable || got.Result.Reason != "status 502 for too long" {
		t.Errorf("got %s: %s, want the reason of the outage", got.Result.Outcome, got.Result.Reason)
	}
	if left := w.node("broken").SetAside; len(left) > 0 {
		t.Errorf("the node is still set aside: %+v", left)
	}
	same(t, w.sn(), w.copy(state.Limits{}).Snapshot())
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
