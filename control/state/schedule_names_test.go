package state_test

import (
	"errors"
	"math/rand/v2"
	"testing"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
)

var errScheduleExists = &task.Error{Code: task.CodeScheduleExists}

// inputBy is anInput for one of ann's keys.
func inputBy(n int, key string, replace bool) state.StoreBatch {
	input := anInput(n, 1, "shared")
	input.Begin.Template.SubmittedBy, input.Begin.Timing.Replace = key, replace
	return input
}

// aTrial returns the command that stores a batch of ann's with a name.
func aTrial(n int, name string) state.StoreBatch {
	trial := aBatch(n, 1, owned("ann"))
	trial.Begin.Name = name
	return trial
}

// addSharedNames adds a replaced schedule of another key and a trial to a sample log.
func addSharedNames(w *world) {
	w.all(inputBy(760, "ada", false), inputBy(761, "bob", false), inputBy(762, "bob", true), aTrial(763, "shared"))
	w.must(aRun(w, "shared", 764, 1))
}

func TestOnlyItsHolderReplacesAScheduleUnasked(t *testing.T) {
	ada := access.PersonKey("0123456789abcdef", "ada@example.com")
	for key, allowed := range map[string]bool{
		ada: true, access.PersonKey("fedcba9876543210", "Ada@example.com"): true,
		"bob": false, access.PersonKey("0123456789abcdef", "bob@example.com"): false,
	} {
		w := newWorld(t)
		w.must(inputBy(1, ada, false))
		if err := w.do(inputBy(2, key, false)).Err; errors.Is(err, errScheduleExists) == allowed {
			t.Errorf("%s: got %v", key, err)
		}
		w.must(inputBy(3, key, true))
	}
}

func TestAnUploadDoesNotReplaceAScheduleThatWasStoredMeanwhile(t *testing.T) {
	w := newWorld(t)
	first, second := inputBy(1, "ada", false), inputBy(2, "bob", false)
	first.Begin.Template.Spec.AwaitFiles, second.Begin.Template.Spec.AwaitFiles = true, true
	w.must(first)
	w.must(second)
	files := task.StoredFiles{Name: "f", Bytes: 5}
	w.must(state.NoteStoredFiles{Of: first.ID, Files: files})
	err := w.do(state.NoteStoredFiles{Of: second.ID, Files: files}).Err
	if got := w.sn().Schedules().Find("ann", "shared").Input.ID(); !errors.Is(err, errScheduleExists) || got != first.ID {
		t.Errorf("got %v and the input %s", err, got)
	}
}

func TestRandomTrialsAreNeverRunsOfASchedule(t *testing.T) {
	for seed := range uint64(20) {
		w, rng := newWorld(t), rand.New(rand.NewPCG(seed, 2))
		w.must(aTrial(1, "a"))
		w.must(anInput(2, 1, "a"))
		lastTrial, lastRun := batchID(1), task.ID("")
		for n := 3; n < 40; n++ {
			switch rng.IntN(3) {
			case 0:
				w.must(aTrial(n, "a"))
				lastTrial = batchID(n)
			case 1: // a retry of a trial, which stays unfinished
				w.must(state.StopBatch{Batch: lastTrial, Outcome: task.Cancelled})
				retry := aTrial(n, "a")
				retry.Begin.RetryOf = lastTrial
				w.must(retry)
				lastTrial = batchID(n)
			default:
				w.must(aRun(w, "a", n, n))
				lastRun = batchID(n)
				w.must(state.StopBatch{Batch: lastRun, Outcome: task.Cancelled}) // this fails if the run was skipped
			}
			if got := w.copy(state.Limits{}).Snapshot().NewestRun("ann", "a"); (got == nil) != (lastRun == "") || got != nil && got.ID() != lastRun {
				t.Fatalf("seed %d: the name stands for %+v, want %q", seed, got, lastRun)
			}
		}
	}
}
