package state_test

import (
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
)

// addCatchUps adds runs for earlier times to a sample log, and the other commands of their log version.
func addCatchUps(w *world) {
	w.must(anInput(710, 0, "b"))
	w.must(aRun(w, "b", 711, 5))
	for n, day := range []int{3, 6} {
		run := aRun(w, "b", 712+n, day)
		run.Run.Manual, run.CatchUp = true, true
		w.must(run)
	}
	other := anInput(715, 0, "b")
	other.Begin.Timing.Cron, other.Begin.Timing.LateLast = "@daily", aDueTime.AddDate(0, 0, 7)
	w.must(other)
	w.must(state.ChangeSchedule{Owner: "ann", Name: "b", Remove: true, MissedAt: aDueTime.AddDate(0, 0, 7)})
	w.must(anInput(716, 0, "b"))
	s := w.sn().Schedules().Find("ann", "b")
	w.must(state.SettleRun{Owner: "ann", Name: "b", Revision: s.Revision, RewindTo: w.now.Add(-48 * time.Hour)})
}

func TestASnapshotKeepsCatchUps(t *testing.T) {
	w := newWorld(t)
	addCatchUps(w)
	b := w.copy(state.Limits{}).Snapshot().Batch(batchID(713))
	if b.Superseded || !b.CatchUpAt.Equal(aDueTime.AddDate(0, 0, 6)) || !b.MissedAt.Equal(aDueTime.AddDate(0, 0, 7)) {
		t.Errorf("got %+v", b)
	}
}

func TestNewTimesRecoverWithTheClock(t *testing.T) {
	for _, jumpNoticed := range []bool{false, true} {
		w := newWorld(t)
		w.must(anInput(1, 0, "a"))
		right := w.now
		w.now = aDueTime.Add(5 * time.Hour)
		if jumpNoticed {
			missed := aRun(w, "a", 2, 0)
			missed.Template, missed.OvertakenBy = nil, aDueTime
			missed.Run = state.Run{DueAt: right.Add(time.Hour), Until: aDueTime.AddDate(0, 0, -1), Reason: "missed"}
			w.must(missed)
			w.must(aRun(w, "a", 3, 0))
		}
		other := anInput(4, 0, "a")
		other.Begin.Timing.Cron = "0 4 * * *"
		w.must(other)
		s := w.sn().Schedules().Find("ann", "a")
		if s.Position(right).After(right) || s.Position(w.now).Before(aDueTime.Add(5*time.Hour)) {
			t.Errorf("with a noticed jump %v: got %+v", jumpNoticed, s.DueTimes)
		}
	}
}

func TestOtherBatchesAreDisplacedBeforeTheNewestRun(t *testing.T) {
	w := displacingWorld(t)
	w.must(anInput(100, 1, "monthly"))
	w.must(aRun(w, "monthly", 101, 0))
	w.must(state.StopBatch{Batch: batchID(101), Outcome: task.Cancelled})
	for n := range 8 {
		other := aBatch(n, 1, owned("ann"))
		other.Begin.PieceBytes = state.MaxOwnBatchBytes / 7
		w.must(other)
		w.must(state.StopBatch{Batch: other.ID, Outcome: task.Cancelled})
	}
	if w.sn().Batch(batchID(101)) == nil || w.sn().Batch(batchID(0)) != nil {
		t.Error("the oldest other batch should have gone, and the run stayed")
	}
}
