package state_test

import (
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
)

func TestAnotherResumeIsAdvisedOnlyIfItCanHelp(t *testing.T) {
	for outcome, want := range map[task.Outcome]bool{
		task.StartFailed:   false,
		task.ImageInvalid:  false,
		task.ImageNotFound: true,
	} {
		w := imageWorld(t)
		w.runBox("box")
		w.saveBox("a", task.PauseRequested)
		w.resumeBox()
		w.finish(w.place("box", "boxes"), outcome)
		w.wantBox("resume_failed")
		if got := state.ErrPaused(w.task("box")).Error(); strings.Contains(got, "ecsctl resume") != want {
			t.Errorf("%s: got %q", outcome, got)
		}
	}
}
