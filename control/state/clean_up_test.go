package state_test

import (
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
)

func (w *world) askForPause() { w.must(state.NotePauseAsked{AttemptID: w.attemptOf("box")}) }

func (w *world) pauseBox() {
	w.askForPause()
	w.saveBox("ab", task.PauseRequested)
}

func (w *world) pauseAndRunBox() {
	w.pauseBox()
	w.resumeBox()
	w.startBox("box")
}

func TestACleanUpKeepsWhatWasPaused(t *testing.T) {
	const ended, running, paused, pausing = "ended", "running", "paused", "pausing"
	for name, c := range map[string]struct {
		before            func(*world)
		want, keepResumed string
	}{
		"never paused":        {func(*world) {}, ended, ended},
		"being saved":         {(*world).askForPause, pausing, pausing},
		"saved, not yet gone": {func(w *world) { w.must(w.saving("box", "ab", task.PauseIdle)) }, running, running},
		"paused":              {(*world).pauseBox, paused, paused},
		"paused when idle":    {func(w *world) { w.saveBox("ab", task.PauseIdle) }, paused, paused},
		"resuming":            {func(w *world) { w.pauseBox(); w.resumeBox() }, paused, paused},
		"resumed":             {(*world).pauseAndRunBox, ended, pausing},
		"only moved":          {func(w *world) { w.saveBox("ab", task.PauseMove) }, ended, ended},
		"resumed and moved":   {func(w *world) { w.pauseAndRunBox(); w.saveBox("ac", task.PauseMove) }, ended, paused},
	} {
		for keepResumed, want := range map[bool]string{false: c.want, true: c.keepResumed} {
			w := imageWorld(t)
			w.runBox("box")
			c.before(w)
			for range 2 {
				w.must(state.CleanUp{Task: "box", KeepResumed: keepResumed})
			}
			got := running
			switch box := w.task("box"); {
			case box.Ending():
				got = ended
			case box.Paused != nil:
				got = paused
			case box.PauseWanted:
				got = pausing
			}
			if got != want {
				t.Errorf("%s, with KeepResumed %v: the sandbox is %s, want %s", name, keepResumed, got, want)
			}
		}
	}
}

func TestACleanUpDoesNotProlongAPauseByDefault(t *testing.T) {
	for _, placed := range []bool{false, true} {
		w := imageWorld(t)
		w.runBox("box", pausingByDefault)
		w.pauseBoxByDefault("ab")
		w.resumeBox()
		if placed {
			attempt := w.place("box", "boxes")
			w.must(state.CleanUp{Task: "box"})
			w.must(state.Progress{AttemptID: attempt, StartedAt: w.now})
			if left := w.task("box").Deadline().Sub(w.now); left > time.Second {
				t.Errorf("the sandbox runs for another %v", left)
			}
			w.pauseBoxByDefault("abc")
		}
		w.must(state.CleanUp{Task: "box"})
		w.wantBox("deadline")
		w.wantBoxKeptFor(w.task("box").Spec.Retention)
	}
}

// addCleanUps adds a clean-up that keeps a sandbox, and one that ends another, to a sample log.
func addCleanUps(w *world) {
	w.runBox("kept")
	w.runBox("cleaned")
	w.must(state.NotePauseAsked{AttemptID: w.attemptOf("kept")})
	w.must(state.CleanUp{Task: "kept", KeepResumed: true})
	w.must(state.CleanUp{Task: "cleaned", Reason: "done", Grace: task.NoGrace})
}
