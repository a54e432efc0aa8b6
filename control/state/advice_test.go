package state_test

import (
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
)

func TestAnotherResumeIsAdvisedOnlyIfItCanHelp(t *testing.T) {
	for outcome, want := range map[task.Outcome]string{
		task.StartFailed:   "until that is fixed",
		task.ImageInvalid:  "until that is fixed", // An operator may put a lost object back.
		task.ImageNotFound: "ecsctl resume",
	} {
		w := imageWorld(t)
		w.runBox("box")
		w.saveBox("a", task.PauseRequested)
		w.resumeBox()
		w.finish(w.place("box", "boxes"), outcome)
		w.wantBox("resume_failed")
		if got := state.ErrPaused(w.task("box")).Error(); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", outcome, got, want)
		}
	}
}

func TestAResumeThatEveryNodeInterruptsFails(t *testing.T) {
	interrupted := task.Result{Outcome: task.Interrupted, Blame: task.BlameNode}
	outage := task.Result{Outcome: task.ImageUnavailable, Blame: task.BlameSource}
	for _, tt := range []struct {
		passedOn task.Result
		want     string
	}{
		{interrupted, "resume_failed"},
		{outage, "pending"},
	} {
		w := imageWorld(t)
		w.runBox("box")
		w.saveBox("a", task.PauseRequested)
		w.resumeBox()
		for range 5 {
			w.must(state.Finish{AttemptID: w.place("box", "boxes"), Result: tt.passedOn, PassOn: true})
		}
		w.must(state.Finish{AttemptID: w.place("box", "boxes"), Result: interrupted})
		w.wantBox(tt.want)
	}
}
