package state_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
)

var aDueTime = time.Date(2040, 1, 1, 3, 0, 0, 0, time.UTC)

// anInput returns the command that stores one of ann's schedules.
func anInput(n, items int, name string) state.StoreBatch {
	c := aBatch(n, items, owned("ann"))
	c.Begin.Timing, c.Begin.Columns = &state.Timing{Name: name, Cron: "0 3 * * *", TimeZone: "UTC"}, []string{"url"}
	if items == 0 {
		c.Pieces, c.Begin.PieceCount = nil, 0
	}
	return c
}

// aRun returns the command that starts the batch with a number, for the due time of a day.
func aRun(w *world, name string, n, day int) state.SettleRun {
	s := w.sn().Schedules().Find("ann", name)
	template := *s.Input.Template
	template.ID = batchID(n)
	return state.SettleRun{Owner: "ann", Name: name, Revision: s.Revision, Run: state.Run{DueAt: aDueTime.AddDate(0, 0, day)}, Template: &template}
}

// addSchedules adds the commands for schedules to a sample log.
func addSchedules(w *world) {
	input := anInput(700, 2, "a")
	input.Begin.Template.Webhook = []byte("sealed")
	w.must(input)
	w.must(aRun(w, "a", 701, 1))
	w.must(aRun(w, "a", 702, 2))
	w.must(state.StopBatch{Batch: batchID(701), Outcome: task.Cancelled})
	w.must(anInput(703, 0, "a"))
	w.must(aRun(w, "a", 704, 3))
	w.must(state.ChangeSchedule{Owner: "ann", Name: "a", Paused: true})
	w.must(aRun(w, "a", 705, 4))
}

// Commands come late, twice and for any due time. Snapshots must restore the same state, and no input may stay or go wrongly.
func TestSchedulesKeepTheirPromisesWhateverIsProposed(t *testing.T) {
	for seed := range uint64(20) {
		w, rng, started := newWorld(t), rand.New(rand.NewPCG(seed, 1)), make(map[time.Time]task.ID)
		sent := []state.Command{anInput(0, 1, "a")}
		w.must(sent[0])
		for n := 1; n < 200; n++ {
			some := batchID(0)
			if all := slices.Collect(w.sn().Batches()); len(all) > 0 {
				some = all[rng.IntN(len(all))].ID()
			}
			input, run := anInput(n, rng.IntN(3), "a"), aRun(w, "a", n, n/4-rng.IntN(8))
			if input.Begin.Template.Spec.AwaitFiles = input.Begin.Items == 1; input.Begin.Items == 2 {
				input.Begin.ItemFilesOf = input.ID
			}
			missed := run
			missed.Template, missed.Run.Reason, missed.OvertakenBy = nil, "missed", run.Run.DueAt.AddDate(0, 0, 1)
			choices := []state.Command{input, run, run, run, missed, sent[rng.IntN(len(sent))], state.ChangeSchedule{Owner: "ann", Name: "a", Paused: n%5 == 0},
				state.NoteStoredFiles{Of: some, Files: task.StoredFiles{Name: "f", Bytes: 5}}, state.NoteItemFiles{Batch: some, Bundle: task.Bundle{Name: "f", Bytes: 7, Count: 2}},
				state.StopBatch{Batch: some, Outcome: task.Cancelled}, state.ForgetBatches{Batches: []task.ID{some}}}
			sent = append(sent, choices[rng.IntN(len(choices))])
			w.do(sent[n])
			checkSchedule(t, w, started)
		}
		w.must(state.ChangeSchedule{Owner: "ann", Name: "a", Remove: true})
		for b := range w.sn().Batches() {
			w.all(state.StopBatch{Batch: b.ID(), Outcome: task.Cancelled}, state.ForgetBatches{Batches: []task.ID{b.ID()}})
		}
		if left := slices.Collect(w.sn().BatchesAndInputs()); len(left) > 0 || w.sn().StoredBy("ann") != 0 || len(started) == 0 {
			t.Errorf("seed %d: after %d runs, %d inputs and %d bytes are left", seed, len(started), len(left), w.sn().StoredBy("ann"))
		}
	}
}

func checkSchedule(t *testing.T, w *world, started map[time.Time]task.ID) {
	t.Helper()
	sn, unfinished := w.sn(), 0
	for _, r := range sn.Schedules().Find("ann", "a").Runs {
		if other := started[r.DueAt]; r.Batch != "" && other != "" && other != r.Batch {
			t.Fatalf("%s has started as %s and as %s", r.DueAt, other, r.Batch)
		} else if r.Batch != "" {
			started[r.DueAt] = r.Batch
		}
	}
	for b := range sn.BatchesNamed("ann", "a") {
		if !b.Finished() {
			unfinished++
		}
		if (b.ItemFilesOf != "" || b.Template.Spec.AwaitFiles) && sn.Schedules().Input(b.InputOf) == nil || unfinished > 1 {
			t.Fatalf("%s has lost its files, or is one of %d unfinished runs", b.ID(), unfinished)
		}
	}
	if restored := w.copy(state.Limits{}).Snapshot(); restored.Hash() != sn.Hash() || restored.StoredBy("ann") != sn.StoredBy("ann") {
		t.Fatal("a snapshot restores another state")
	}
}

func TestAFrequentScheduleDoesNotDisplaceTheNightlyResults(t *testing.T) {
	w := displacingWorld(t)
	for n := range 12 {
		name := []string{"nightly", "frequent"}[min(n/2, 1)]
		input := anInput(100+n, 2, name)
		input.Begin.PieceBytes = state.MaxOwnBatchBytes / 7
		w.must(input)
		w.must(aRun(w, name, n, n))
		w.must(state.StopBatch{Batch: batchID(n), Outcome: task.Cancelled})
	}
	if w.sn().Batch(batchID(0)) == nil || w.sn().Batch(batchID(2)) != nil {
		t.Error("the early runs of the frequent schedule should have gone, and the nightly ones stayed")
	}
}

func TestOwnersCannotTakeAllRoomForSchedules(t *testing.T) {
	w := newWorld(t)
	store := func(n int, owner, name string, size int64) error {
		c := anInput(n, 1, name)
		c.Begin.Template.Owner, c.Begin.PieceBytes = owner, size
		return w.do(c).Err
	}
	for n, owner := range []string{"a", "a", "b", "c", "d"} {
		if err := store(n, owner, "large", 127<<20); err != nil {
			t.Fatal(err)
		}
	}
	wantCode(t, store(5, "a", "more", 2<<20), task.CodeTooMany)
	wantCode(t, store(6, "e", "large", 9<<20), task.CodeTooMany)
	if err := store(7, "e", "small", 7<<20); err != nil {
		t.Error(err)
	}
}

func TestASlowUploadDoesNotUndoALaterChangeOfItsSchedule(t *testing.T) {
	for _, later := range []state.Command{anInput(3, 1, "a"), state.ChangeSchedule{Owner: "ann", Name: "a", Remove: true}} {
		w, slow := newWorld(t), anInput(2, 1, "a")
		slow.Begin.Template.Spec.AwaitFiles = true
		w.all(anInput(1, 1, "a"), slow, later)
		wantCode(t, w.do(state.NoteStoredFiles{Of: slow.ID, Files: task.StoredFiles{Name: "f", Bytes: 1}}).Err, task.CodeStale)
	}
}

func TestARefusedRunCallsNoWebhookThatTheQuotasForbid(t *testing.T) {
	w, input := newWorld(t), anInput(1, 1, "a")
	input.Begin.Template.Webhook = []byte("sealed")
	w.must(input)
	w.must(state.PutKey{Key: access.Key{ID: "ann", Role: access.Run, Hash: "h", Ceilings: access.Ceilings{Networks: []string{"none"}}}})
	if w.must(aRun(w, "a", 2, 1)); !w.sn().Schedules().Find("ann", "a").Runs[0].Refused || w.sn().DeliveryCount() > 0 {
		t.Error("the run has started, or its webhook is called")
	}
}

func TestStoringAScheduleAgainRepairsItAfterAWrongClock(t *testing.T) {
	w := newWorld(t)
	right := w.now
	w.now = aDueTime
	w.must(anInput(1, 1, "a"))
	w.now = right
	if w.must(anInput(2, 1, "a")); w.sn().Schedules().Find("ann", "a").Position(w.now).After(w.now) {
		t.Error("the schedule still waits for the wrong date")
	}
}
