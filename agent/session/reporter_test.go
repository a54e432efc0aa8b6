package session

import (
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/internal/wait"
)

func TestReporterKeepsTheNewestAndRepeatsUntilAnswered(t *testing.T) {
	r := NewReporter()
	a, b := task.AttemptID{Task: "a", Attempt: 1, Epoch: 1}, task.AttemptID{Task: "b", Attempt: 1, Epoch: 1}
	start := time.Now()
	r.Running(a, start)
	r.Running(b, start)
	answered := r.Finished(a, start, &task.Result{Outcome: task.Exited}, task.Timings{}, start)
	r.Running(a, start) // arrives late
	if got := r.take(); got == nil || got.attemptID != b {
		t.Fatalf("got %+v first, want that b runs", got)
	}
	got := r.take()
	if got == nil || got.attemptID != a || got.result == nil {
		t.Fatalf("got %+v, want the end of a", got)
	}
	if m := got.wire(); m.GetResult() == nil || m.GetBill().GetReported() <= 0 {
		t.Errorf("got %v, want a result and the time it took", m)
	}
	if again := r.take(); again != nil {
		t.Errorf("got %+v again, want nothing", again)
	}
	r.Acknowledge(a, false) // answers an earlier status
	r.resend(time.Hour)
	if again := r.take(); again != nil {
		t.Errorf("got %+v again so soon, want nothing", again)
	}
	r.resend(0)
	if first, second := r.take(), r.take(); first == nil || second == nil {
		t.Error("want both again on a new session")
	}
	if wait.IsClosed(answered) || r.Unacknowledged() != 1 {
		t.Error("got the end acknowledged, want it open")
	}
	r.Acknowledge(a, true)
	r.Acknowledge(b, false)
	r.resend(0)
	if again := r.take(); again != nil || !wait.IsClosed(answered) || r.Unacknowledged() != 0 {
		t.Errorf("got %+v, want nothing left", again)
	}
}
