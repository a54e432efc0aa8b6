package state_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

func limited(run, total time.Duration) func(*task.Task) {
	return func(t *task.Task) { t.Spec.Timeouts.Run, t.Spec.Timeouts.Total = run, total }
}

func move(id task.ID, in time.Duration) state.MoveDeadline {
	return state.MoveDeadline{Task: id, Owner: "ann", In: in}
}

func TestADeadlineMovesInBothDirectionsAndSurvivesASnapshot(t *testing.T) {
	w := newWorld(t)
	w.register("n1")
	w.submit("waits", limited(time.Hour, 0))
	w.live("runs", "n1", limited(time.Hour, time.Minute))
	for _, id := range []task.ID{"waits", "runs"} {
		for _, in := range []time.Duration{30 * time.Minute, 10 * time.Minute} {
			got := w.must(move(id, in)).Task
			want := w.now.Add(in)
			restored := state.NewStore(state.Limits{})
			if err := restored.Restore(bytes.NewReader(written(t, w.sn()))); err != nil {
				t.Fatal(err)
			}
			for _, sn := range []*state.Snapshot{w.sn(), restored.Snapshot()} {
				var due []time.Time
				for at, listed := range sn.Deadlines() {
					if listed.ID == id {
						due = append(due, at)
					}
				}
				if len(due) != 1 || !due[0].Equal(want) || !got.Deadline().Equal(want) {
					t.Errorf("%s, in %v: the deadline is %v and it is due at %v, want %v", id, in, got.Deadline(), due, want)
				}
			}
		}
	}
}

// The reaper proposes the stop because of a snapshot, which may be older than the move.
func TestAStopForTheDeadlineIsCheckedAgain(t *testing.T) {
	w := newWorld(t)
	w.submit("t", limited(time.Hour, time.Second))
	late := state.Stop{Task: "t", Outcome: task.DeadlineExceeded}
	w.all(move("t", 2*time.Second), late)
	if got := w.must(late).Task; got.State != task.Pending || got.StopAs != "" {
		t.Fatalf("before its new deadline the task is %s and stops as %q", got.State, got.StopAs)
	}
	if got := w.must(late).Task.Result; got == nil || got.Outcome != task.DeadlineExceeded || !strings.Contains(got.Reason, "owner had set") {
		t.Errorf("at its new deadline: got %+v", got)
	}
	w.submit("other")
	w.must(move("other", time.Minute))
	if got := w.must(state.Stop{Task: "other", Outcome: task.Cancelled}).Task; got.State != task.Finished {
		t.Errorf("a cancelled task with a moved deadline is %s", got.State)
	}
}

func TestOnlyLaterNeverShortensATask(t *testing.T) {
	w := newWorld(t)
	first := w.submit("t", limited(time.Hour, 10*time.Minute)).Deadline()
	w.submit("unlimited")
	later := func(id task.ID, in time.Duration) time.Time {
		return w.must(state.MoveDeadline{Task: id, Owner: "ann", In: in, OnlyLater: true}).Task.Deadline()
	}
	if got := later("t", time.Minute); !got.Equal(first) {
		t.Errorf("got %v, want the first deadline, %v", got, first)
	}
	if got := later("t", 20*time.Minute); !got.Equal(w.now.Add(20 * time.Minute)) {
		t.Errorf("got %v, want 20 minutes after %v", got, w.now)
	}
	if got := later("unlimited", time.Minute); !got.IsZero() {
		t.Errorf("a task without a deadline got %v", got)
	}
}

func TestALaterDeadlineMustBeWithinTheLimits(t *testing.T) {
	w := newWorld(t)
	w.register("n1")
	w.must(state.PutKey{Key: aKey("ann", access.Run)})
	id := w.live("t", "n1", limited(time.Hour, time.Minute))
	w.must(state.Progress{AttemptID: id, StartedAt: w.now.Add(-10 * time.Minute)})
	refused := func(in time.Duration, code task.Code, text string) {
		t.Helper()
		before := w.task("t")
		err := w.do(move("t", in)).Err
		if wantCode(t, err, code); err == nil || !strings.Contains(err.Error(), text) || w.task("t") != before {
			t.Errorf("in %v: got %v, want a refusal with %q that changes nothing", in, err, text)
		}
	}
	refused(50*time.Minute, task.CodeInvalidTask, "at most 49m58s from now")
	w.must(move("t", 49*time.Minute+57*time.Second))
	w.must(state.UpdateKey{Key: access.Key{ID: "ann", Ceilings: access.Ceilings{Run: 20 * time.Minute}}, Fields: []string{access.FieldRun}})
	w.must(move("t", 30*time.Minute)) // beyond the new ceiling, but earlier than before
	refused(31*time.Minute, task.CodeForbidden, "--max-run")
	refused(0, task.CodeBadRequest, "in the future")
	wantCode(t, w.do(state.MoveDeadline{Task: "t", Owner: "bob", In: time.Second}).Err, task.CodeNotFound)
	wantCode(t, w.do(move("none", time.Second)).Err, task.CodeNotFound)
	w.must(state.Stop{Task: "t", Outcome: task.Cancelled})
	refused(time.Second, task.CodeNotRunning, "being stopped as cancelled")
	w.finish(id, task.Cancelled)
	wantCode(t, w.do(move("t", time.Second)).Err, task.CodeNotRunning)
}

func TestRetriesRespectAMovedDeadline(t *testing.T) {
	w := newWorld(t)
	w.register("n1")
	retried := func(t *task.Task) { t.Spec.ProgramRetries, t.Spec.RetryBackoff = 1, time.Minute }
	for id, in := range map[task.ID]time.Duration{"later": time.Hour, "earlier": 10 * time.Second} {
		attempt := w.live(id, "n1", retried, limited(time.Hour, 30*time.Second))
		w.must(move(id, in))
		got := w.must(state.Finish{AttemptID: attempt, Result: task.Result{Outcome: task.Exited, ExitCode: 1, HasExit: true}}).Task
		if got.BackingOff != (id == "later") {
			t.Errorf("with the %s deadline the task is %s, backing off: %t", id, got.State, got.BackingOff)
		}
	}
}

func TestADeadlineDoesNotMoveBeforeItsLogVersion(t *testing.T) {
	w := newWorld(t)
	w.submit("t")
	m := state.ToWire(move("t", time.Minute), w.now)
	state.Stamp(m, state.LogVersionExec-1)
	b, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{m}})
	if err != nil {
		t.Fatal(err)
	}
	out, err := w.store.Apply(w.index+1, b)
	if err != nil {
		t.Fatal(err)
	}
	wantCode(t, out[0].Err, task.CodeUpgrade)
}

// An agent may restart without exec after the leader has chosen it.
func TestATaskWithExecIsAssignedOnlyToANodeThatOffersIt(t *testing.T) {
	w := newWorld(t)
	able := aNode("n2")
	able.Attributes[task.AttributeExec] = "true"
	for n, want := range map[*task.Node]task.State{w.register("n1"): task.Pending, w.must(state.Register{Node: able}).Node: task.Assigned} {
		asked := aTask("on-"+task.ID(n.ID), func(t *task.Task) { t.Spec.Exec = true })
		if got := w.must(state.Submit{Task: asked, Node: n.ID, Epoch: n.Epoch}).Task.State; got != want {
			t.Errorf("on %s: got %s, want %s", n.ID, got, want)
		}
	}
}
