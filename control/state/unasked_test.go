package state_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
)

func pausingByDefault(t *task.Task) { t.Spec.PauseByDefault = true }

// savingUnasked is like saving, for a pause by default.
func (w *world) savingUnasked(id task.ID, letters string, cause task.PauseCause) state.NoteSaved {
	push := pushOf(w, "boxer", "", letters)
	for _, cmd := range push[:len(push)-1] {
		if finish, ok := cmd.(state.FinishBlob); ok {
			finish.Blob.Unasked = true
			cmd = finish
		}
		w.do(cmd)
	}
	return state.NoteSaved{AttemptID: w.attemptOf(id), Digest: "of-" + letters, Cause: cause, Freeze: int64(w.index)}
}

func (w *world) pauseBoxByDefault(letters string) {
	w.t.Helper()
	w.now = w.task("box").Deadline()
	w.must(w.savingUnasked("box", letters, task.PauseDeadline))
	w.finish(w.attemptOf("box"), task.Paused)
	w.wantBox("deadline")
}

// wantCounted checks the bytes that count towards the quota, and those that do not. Each blob has 100.
func (w *world) wantCounted(stored, unasked int64) {
	w.t.Helper()
	own, all := w.sn().Images().UnaskedBytes("boxer")
	if got := w.sn().StoredBy("boxer"); got != stored || own != unasked || all != unasked {
		w.t.Fatalf("got %d stored and %d of %d unasked bytes, want %d and %d", got, own, all, stored, unasked)
	}
}

func (w *world) wantBoxKeptFor(want time.Duration) {
	w.t.Helper()
	if got := w.task("box").Expires().Sub(w.now).Round(time.Hour); got != want {
		w.t.Fatalf("the sandbox expires in %v, want %v", got, want)
	}
}

func TestAPauseByDefaultCountsApartUntilSomebodyAsksForIt(t *testing.T) {
	w := imageWorld(t)
	w.runBox("box", pausingByDefault)
	w.saveRunning("ab")
	w.wantCounted(300, 0)
	w.pauseBoxByDefault("ab")
	w.wantCounted(0, 300)
	w.wantBoxKeptFor(task.DefaultRetention)

	w.must(state.PauseWaiting{Task: "box", After: 1})
	w.wantBox("request")
	w.wantCounted(300, 0)
	w.wantBoxKeptFor(task.DefaultPaused)

	w.resumeBox()
	w.startBox("box")
	w.pauseBoxByDefault("abc")
	w.wantCounted(200, 200)
	w.wantBoxKeptFor(task.DefaultPaused)

	w.must(state.NameImage{ImageName: state.ImageName{Owner: "boxer", Name: app, Digest: "of-abc"}})
	w.wantCounted(400, 0)
}

func TestTheDeadlineNeverDeletesAnEarlierPause(t *testing.T) {
	withOutputs := func(t *task.Task) { t.Spec.Outputs = []string{"/out"} }
	for _, moved := range []bool{false, true} {
		w := imageWorld(t)
		w.runBox("box", pausingByDefault, withOutputs)
		w.saveBox("a", task.PauseRequested)
		w.resumeBox()
		w.startBox("box")
		if moved {
			w.saveBox("ab", task.PauseMove)
			w.startBox("box")
		}
		w.stopBoxAfter(2 * time.Hour)
		w.wantBox("running")
		w.must(state.NotePauseError{AttemptID: w.attemptOf("box"), Reason: "no room"})
		w.stopBoxAfter(0)
		w.finish(w.attemptOf("box"), task.DeadlineExceeded)
		w.wantBox("lost")
		w.wantBoxKeptFor(task.DefaultPaused)
	}
}

func (w *world) failBoxPause() {
	w.t.Helper()
	w.now = w.task("box").Deadline()
	w.must(state.NotePauseError{AttemptID: w.attemptOf("box"), Reason: "no room"})
	w.stopBoxAfter(time.Second)
	w.finish(w.attemptOf("box"), task.DeadlineExceeded)
}

func TestAFailedPauseByDefaultKeepsTheLastSaveOrElseTheRecord(t *testing.T) {
	w := imageWorld(t)
	w.runBox("box", pausingByDefault)
	w.saveRunning("ab")
	w.failBoxPause()
	w.wantBox("lost")
	w.wantBoxKeptFor(task.DefaultRetention)

	w = imageWorld(t)
	w.runBox("box", pausingByDefault, func(t *task.Task) { t.Spec.Retention = task.DefaultRetention })
	w.failBoxPause()
	if box := w.task("box"); box.State != task.Finished || state.KindOf(box) != state.Promised {
		t.Errorf("got %+v, want a promised record", box)
	}
}

func TestOlderBackupsHoldOnlyLayersThatWereAskedFor(t *testing.T) {
	for _, named := range []bool{false, true} {
		w := imageWorld(t)
		w.runBox("box", pausingByDefault)
		w.pauseBoxByDefault("a")
		images := w.sn().Images()
		layer := task.ID(images.Layers(images.Blob("boxer", "of-a"))[0].ID)
		if named {
			w.must(state.NameImage{ImageName: state.ImageName{Owner: "boxer", Name: app, Digest: "of-a"}})
		}
		w.backUp("older", state.BackupInStore)
		w.must(state.RemoveImage{Owner: "boxer", Name: app})
		w.must(state.Stop{Task: "box", Outcome: task.Cancelled})
		if !w.sn().Held(layer) {
			t.Error("the newest backup does not hold the layer")
		}
		w.backUp("newer", state.BackupInStore)
		if held := w.sn().Held(layer); held != named {
			t.Errorf("named: %v, but held: %v", named, held)
		}
	}
}

// addDefaultPauses saves, pauses and resumes some sandboxes at random. Their images share layers.
func addDefaultPauses(w *world, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 0))
	for n := range 3 {
		id := task.ID(fmt.Sprint("default", n))
		w.runBox(id, pausingByDefault)
		for range 8 {
			letters := "xyzw"[:1+r.IntN(3)] + string(rune('p'+r.IntN(3)))
			save := []func() state.NoteSaved{
				func() state.NoteSaved { return w.savingUnasked(id, letters, task.PauseIdle) },
				func() state.NoteSaved { return w.savingUnasked(id, letters, task.PauseIdle) },
				func() state.NoteSaved { return w.saving(id, letters, task.PauseRequested) },
			}[r.IntN(3)]
			w.must(save())
			w.finish(w.attemptOf(id), task.Paused)
			last := w.task(id).LastAttempt()
			if r.IntN(4) == 0 {
				w.must(state.PauseWaiting{Task: id, After: last})
			}
			w.must(state.ResumeSandbox{Task: id, After: last})
			w.startBox(id)
		}
	}
}

func TestEachByteOfRandomDefaultPausesIsCountedOnce(t *testing.T) {
	for seed := range uint64(30) {
		w := imageWorld(t)
		addDefaultPauses(w, seed)
		var total int64
		for b := range w.sn().Images().Blobs() {
			total += b.Bytes
		}
		stored := w.sn().StoredBy("boxer")
		w.wantCounted(stored, total-stored)

		restored := state.NewStore(state.Limits{})
		if err := restored.Restore(bytes.NewReader(written(t, w.sn()))); err != nil {
			t.Fatal(err)
		}
		w.store = restored
		w.wantCounted(stored, total-stored)

		for box := range w.sn().Unfinished() {
			w.must(state.Stop{Task: box.ID, Outcome: task.Cancelled})
		}
		w.must(state.LoseNode{Node: "boxes", Epoch: w.node("boxes").Epoch, Left: true})
		w.wantCounted(0, 0)
	}
}
