package state_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
)

func pausingAtDeadline(t *task.Task) { t.Spec.PauseAtDeadline = true }

func (w *world) runBox(id task.ID, edit ...func(*task.Task)) {
	w.t.Helper()
	if w.sn().Node("boxes") == nil {
		w.must(state.Register{Node: task.Node{ID: "boxes", Capacity: task.Capacity{MilliCPU: 1000, Memory: 1 << 40},
			Attributes: map[string]string{task.AttributeExec: "true", task.AttributeHosts: "true", task.AttributePause: "true", task.AttributeStoredImages("linux/amd64"): "true"}}})
	}
	w.submit(id, append([]func(*task.Task){func(t *task.Task) {
		t.Owner, t.Spec = "boxer", task.Spec{Image: "busybox:1", Idle: true, AwaitFiles: true}.WithDefaults(task.V2, true)
	}}, edit...)...)
	w.startBox(id)
}

func (w *world) startBox(id task.ID) {
	w.t.Helper()
	w.must(state.Progress{AttemptID: w.place(id, "boxes"), StartedAt: w.now})
}

func (w *world) attemptOf(id task.ID) task.AttemptID { return w.task(id).Live().AttemptID(id) }

// saving stores an image without a name, and returns the command that gives it to a sandbox.
func (w *world) saving(id task.ID, letters string, cause task.PauseCause) state.NoteSaved {
	push := pushOf(w, "boxer", "", letters)
	w.all(push[:len(push)-1]...)
	return state.NoteSaved{AttemptID: w.attemptOf(id), Digest: "of-" + letters, Cause: cause, Freeze: int64(w.index)}
}

func (w *world) saveBox(letters string, cause task.PauseCause) {
	w.t.Helper()
	w.must(w.saving("box", letters, cause))
	w.finish(w.attemptOf("box"), task.Paused)
}

func (w *world) resumeBox() {
	w.t.Helper()
	w.must(state.ResumeSandbox{Task: "box", After: w.task("box").LastAttempt()})
}

func (w *world) stopBoxAfter(d time.Duration) {
	w.now = w.now.Add(d)
	w.must(state.Stop{Task: "box", Outcome: task.DeadlineExceeded})
}

// wantBox compares the cause of the pause, or else the outcome or the state.
func (w *world) wantBox(want string) {
	w.t.Helper()
	t := w.task("box")
	got := t.State.String()
	if t.Paused != nil {
		got = string(t.Paused.Cause)
	} else if t.Result != nil {
		got = string(t.Result.Outcome)
	}
	if got != want {
		w.t.Fatalf("the sandbox is %s, want %s", got, want)
	}
}

func TestAPausedSandboxHoldsOnlyItsFilesUntilItExpires(t *testing.T) {
	w := imageWorld(t)
	w.runBox("box")
	for range 3 * task.KeptAttempts {
		w.saveBox("ab", task.PauseRequested)
		w.resumeBox()
		w.stopBoxAfter(2 * time.Hour) // the deadline counts from the start
		w.startBox("box")
	}
	if box := w.task("box"); !box.Deadline().Equal(w.now.Add(time.Hour)) || len(box.Attempts) != task.KeptAttempts || box.LastAttempt() != 31 || box.Spec.AwaitFiles {
		t.Errorf("after 30 resumes: %+v", box)
	}
	w.saveBox("ac", task.PauseRequested)
	w.all(state.ResumeSandbox{Task: "box", After: 30}, state.Expire{Tasks: []task.ID{"box"}})
	w.stopBoxAfter(task.DefaultPaused - time.Minute)
	w.wantBox("request")
	if w.sn().Counts() != (state.Counts{Paused: 1}) || w.node("boxes").Reserved != (task.Capacity{}) || w.sn().WaitingOf("boxer") != (state.Waiting{}) || digestsOf(w, "boxer") != "a c of-ac" {
		t.Errorf("it holds %+v and the blobs %s", w.sn().Counts(), digestsOf(w, "boxer"))
	}
	w.stopBoxAfter(time.Minute)
	if w.wantBox("deadline_exceeded"); digestsOf(w, "boxer") != "" {
		t.Errorf("the blobs %s are left", digestsOf(w, "boxer"))
	}
}

func TestADelayedSaveDoesNotReplaceANewerOne(t *testing.T) {
	w := imageWorld(t)
	w.runBox("box")
	if w.finish(w.attemptOf("box"), task.Paused).Err == nil {
		t.Fatal("an attempt has ended as paused without saved files")
	}
	delayed, newer := w.saving("box", "a", task.PauseRequested), w.saving("box", "b", task.PauseRequested)
	if out := w.all(newer, delayed, newer); !errors.Is(out[1].Err, &task.Error{Code: task.CodeStale}) || out[2].Err != nil {
		t.Errorf("got %+v", out)
	}
	if got := w.finish(newer.AttemptID, task.Paused).Task.Spec.Stored.Digest; got != "of-b" {
		t.Errorf("it resumes from %s", got)
	}
}

func TestSavedFilesOutliveEveryFailure(t *testing.T) {
	w := imageWorld(t)
	w.runBox("box")
	w.saveBox("a", task.PauseRequested)
	for _, step := range []struct {
		fail func()
		want string
	}{
		{func() { w.must(state.Expire{Tasks: []task.ID{"box"}}) }, "resume_failed"},
		{func() { w.must(state.LoseAttempt{AttemptID: w.place("box", "boxes")}) }, "pending"},
		{func() { w.finish(w.place("box", "boxes"), task.ImageUnavailable) }, "resume_failed"},
		{func() { w.startBox("box"); w.must(state.LoseAttempt{AttemptID: w.attemptOf("box")}) }, "lost"},
		{func() { w.startBox("box"); w.finish(w.attemptOf("box"), task.OOMKilled) }, "lost"},
		{func() { w.must(state.PauseWaiting{Task: "box", After: w.task("box").LastAttempt()}) }, "lost"},
		{func() { w.finish(w.place("box", "boxes"), task.Interrupted) }, "pending"},
		{func() {
			for range 3 {
				w.finish(w.place("box", "boxes"), task.Interrupted)
			}
		}, "resume_failed"},
	} {
		w.resumeBox()
		step.fail()
		w.wantBox(step.want)
	}
}

func TestAMovedSandboxWaitsForANodeUntilItsDeadline(t *testing.T) {
	for want, edit := range map[string]func(*task.Task){"deadline": pausingAtDeadline, "resume_failed": func(*task.Task) {}} {
		w := imageWorld(t)
		w.runBox("box", edit)
		deadline := w.task("box").Deadline()
		w.saveBox("a", task.PauseMove)
		if due, _ := state.Deadline(w.task("box")); !due.Equal(deadline) || w.task("box").Moves != 1 {
			t.Errorf("it is due at %s, want %s", due, deadline)
		}
		w.stopBoxAfter(time.Hour)
		w.wantBox(want)
	}
}

func TestADeadlineThatMovesDuringItsPauseHolds(t *testing.T) {
	w := imageWorld(t)
	w.runBox("box", pausingAtDeadline)
	if w.do(w.saving("box", "a", task.PauseDeadline)).Err == nil {
		t.Error("it was saved before its deadline")
	}
	w.stopBoxAfter(time.Hour)
	w.must(w.saving("box", "a", task.PauseDeadline))
	w.must(state.MoveDeadline{Task: "box", Owner: "boxer", In: time.Hour})
	w.finish(w.attemptOf("box"), task.Paused)
	w.wantBox("pending")
}

func TestAPauseThatWasSavedBeforeTheDeadlineHolds(t *testing.T) {
	w := imageWorld(t)
	w.runBox("box")
	w.must(w.saving("box", "a", task.PauseRequested))
	w.stopBoxAfter(time.Hour)
	w.finish(w.attemptOf("box"), task.Paused)
	w.wantBox("request")
}

func TestAFailedMoveKeepsASandboxForItsPausedTimeout(t *testing.T) {
	w := imageWorld(t)
	w.runBox("box")
	w.saveBox("a", task.PauseMove)
	w.finish(w.place("box", "boxes"), task.ImageUnavailable)
	w.stopBoxAfter(time.Hour)
	w.wantBox("resume_failed")
	w.stopBoxAfter(task.DefaultPaused)
	w.wantBox("deadline_exceeded")
}

// Resumed sandboxes can return to their pause without another check, so they must keep counting.
func TestSavedSandboxesStayWithinTheShareOfTheirOwner(t *testing.T) {
	w := imageWorld(t)
	large := func(t *task.Task) { t.Spec.Secrets = make([]byte, 48<<20) }
	for i, id := range []task.ID{"a", "b", "c"} {
		w.runBox(id, large)
		if err := w.do(w.saving(id, "a", task.PauseRequested)).Err; errors.Is(err, &task.Error{Code: task.CodeTooMany}) != (i == 2) {
			t.Errorf("sandbox %s: got %v", id, err)
		}
	}
}

// addPauses applies random commands to some sandboxes. Each must have its newest files until it is stopped.
func addPauses(w *world, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 0))
	for n := range 4 {
		id, files, stopped := task.ID(fmt.Sprint("box", n)), "", false
		w.runBox(id, withHostList, func(t *task.Task) { t.Spec.PauseAtDeadline = n%2 == 0 })
		for range 60 {
			t := w.task(id)
			choices := []state.Command{state.ResumeSandbox{Task: id, After: t.LastAttempt(), For: 5 * time.Second}, state.PauseWaiting{Task: id, After: t.LastAttempt()},
				state.Expire{Tasks: []task.ID{id}}, state.MoveDeadline{Task: id, Owner: t.Owner, In: 3 * time.Second}, state.Stop{Task: id, Outcome: task.DeadlineExceeded},
				state.Place{Decisions: []state.Decision{{Task: id, Attempt: t.LastAttempt() + 1, Node: "boxes", Epoch: w.node("boxes").Epoch}}},
				w.settingHosts(id, []string{"a.example", "b.example"}[r.IntN(3):]...)}
			ticket := uint64(r.IntN(3))
			choices = append(choices, state.WithdrawResume{Task: id, Ticket: ticket},
				state.ResumeSandbox{Task: id, After: t.LastAttempt(), Ticket: ticket})
			if t.Live() != nil {
				a, cause := w.attemptOf(id), []task.PauseCause{task.PauseRequested, task.PauseDeadline, task.PauseMove}[r.IntN(3)]
				if r.IntN(2) == 0 {
					save := w.saving(id, "a"+string(rune('b'+r.IntN(3))), cause)
					if r.IntN(3) == 0 {
						save.Cause, save.Running, save.At = "", true, w.now
					}
					if w.do(save).Err == nil {
						files = save.Digest
					}
				}
				choices = append(choices[3:], state.Progress{AttemptID: a, StartedAt: w.now}, state.LoseAttempt{AttemptID: a},
					state.KeepLastSave{AttemptID: a, PauseLater: ticket > 0},
					state.NoteSaveError{AttemptID: a, Reason: "no"}, state.NoteRollbackTold{Task: id, Attempt: a.Attempt - 1},
					state.NotePauseError{AttemptID: a, Reason: "no"}, state.Finish{AttemptID: a, Result: task.Result{Outcome: task.Paused}})
			}
			cmd := choices[r.IntN(len(choices))]
			_, stops := cmd.(state.Stop)
			stopped = stopped || stops && !t.Spec.PauseAtDeadline
			w.all(cmd, cmd)
			switch t = w.task(id); {
			case files == "" || stopped && t.Ending():
			case t.Saved == nil || t.Saved.Digest != files || w.sn().Images().Blob(t.Owner, files) == nil || t.Live() == nil && t.Spec.Stored.Digest != files:
				w.t.Fatalf("seed %d: after %+v, the sandbox lacks %s: %+v", seed, cmd, files, t)
			}
		}
	}
}

func TestRandomPausesKeepTheNewestFilesAndLeaveNone(t *testing.T) {
	for seed := range uint64(40) {
		w := imageWorld(t)
		addPauses(w, seed)
		restored := state.NewStore(state.Limits{})
		if err := restored.Restore(bytes.NewReader(written(t, w.sn()))); err != nil {
			t.Fatal(err)
		}
		if same(t, w.sn(), restored.Snapshot()); seed%2 == 0 {
			w.store = restored
		}
		for box := range w.sn().Unfinished() {
			w.must(state.Stop{Task: box.ID, Outcome: task.Cancelled})
		}
		w.must(state.LoseNode{Node: "boxes", Epoch: w.node("boxes").Epoch, Left: true})
		for b := range w.sn().Images().Blobs() {
			w.must(state.ForgetBlobs{IDs: []string{b.ID}})
		}
		if n := w.sn().Counts(); n.Finished != 4 || n.Paused+n.Pending+n.Live != 0 || digestsOf(w, "boxer") != "" {
			t.Fatalf("seed %d: got %+v and the blobs %q", seed, n, digestsOf(w, "boxer"))
		}
	}
}
