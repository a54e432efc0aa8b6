package dispatch

import (
	"slices"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

func TestATasksOwnVariablesWin(t *testing.T) {
	got := withVariables([]string{"A=own", "CC=own"}, &task.Secrets{Env: []string{"B=own"}}, []string{"A=1", "B=2", "C=3"})
	if want := []string{"A=own", "CC=own", "C=3"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAnAgentStopsWaitingForFilesThatTheLeaderHasGivenUp(t *testing.T) {
	leading(t, func(b *bench) {
		b.propose(state.UseLogVersion{LogVersion: state.LogVersionWholeBatches})
		a := b.connectWithLogVersion("a1", state.LogVersionWholeBatches, 0)
		for _, outcome := range []task.Outcome{task.StartFailed, task.Exited} {
			attempt := task.AttemptID{Task: task.ID(outcome), Attempt: 1, Epoch: b.epoch("a1")}
			b.propose(state.Submit{Task: &task.Task{ID: attempt.Task, Owner: "o", Spec: task.Spec{Image: "i:1", AwaitFiles: true}.WithDefaults(task.V2, false)}})
			b.propose(state.Place{Decisions: []state.Decision{{Task: attempt.Task, Attempt: 1, Node: "a1", Epoch: attempt.Epoch}}})
			b.propose(state.Finish{AttemptID: attempt, Node: "a1", Result: task.Result{Outcome: outcome, HasExit: outcome == task.Exited}})
			if stops := got(a, (*ecsv1.ControlMessage).GetStop); len(stops) != 1 {
				b.t.Errorf("after %s: got %v, want one stop, for the attempt that could not start", outcome, stops)
			}
		}
	})
}
