package dispatch

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// leavingWith is a leaving agent with one output for each of the owners, the oldest first.
func (b *bench) leavingWith(id string, owners ...string) (a *fakeAgent, attemptIDs []task.AttemptID) {
	b.t.Helper()
	a = b.receiving(id, 0)
	for i, owner := range owners {
		attempt := task.AttemptID{Task: task.ID(fmt.Sprintf("%s-t%d", id, i)), Attempt: 1, Epoch: b.epoch(id)}
		spec := task.Spec{Image: "i:1"}.WithDefaults(task.V2, false)
		b.propose(state.Submit{Task: &task.Task{ID: attempt.Task, Owner: owner, Spec: spec}})
		b.propose(state.Place{Decisions: []state.Decision{{Task: attempt.Task, Attempt: 1, Node: task.NodeID(id), Epoch: attempt.Epoch}}})
		b.propose(state.Finish{AttemptID: attempt, Node: task.NodeID(id), Result: task.Result{Outcome: task.Exited, HasExit: true, Attempt: 1,
			Node: task.NodeID(id), OutputAddr: id + ":7451", Stdout: task.Stream{Bytes: 1 << 20, Kept: 1 << 20}}})
		if got := b.holder(attempt); got != id {
			b.t.Fatalf("the output of %s is at %q", attempt.Task, got)
		}
		attemptIDs = append(attemptIDs, attempt)
	}
	unfit := "leaving"
	b.propose(state.SetNode{Node: task.NodeID(id), Unfit: &unfit, Epoch: b.epoch(id)})
	a.in <- &ecsv1.AgentMessage{Kind: &ecsv1.AgentMessage_HandOn{HandOn: &ecsv1.HandOn{}}}
	synctest.Wait()
	return a, attemptIDs
}

func TestOwnersTakeTurnsInAHandover(t *testing.T) {
	leading(t, func(b *bench) {
		only := b.receiving("only", 0)
		b.leavingWith("leaver", "alice", "bob", "bob", "bob")
		var first []string
		for _, take := range got(only, (*ecsv1.ControlMessage).GetTake) {
			first = append(first, take.GetOwner()+" "+take.GetToken().GetTask())
		}
		if want := []string{"bob leaver-t3", "alice leaver-t0"}; !slices.Equal(first, want) {
			t.Errorf("got the orders %q, want %q", first, want)
		}
	})
}

func TestASpoolThatIsFullForOneOwnerIsAskedForAnother(t *testing.T) {
	leading(t, func(b *bench) {
		only := b.receiving("only", 0)
		leaver, _ := b.leavingWith("leaver", "alice", "alice", "alice", "bob", "bob", "bob")
		for answered := 0; answered < ordersTo(only); answered++ {
			take, taken := got(only, (*ecsv1.ControlMessage).GetTake)[answered], &ecsv1.Taken{}
			if take.GetOwner() == "bob" {
				taken = &ecsv1.Taken{Problem: "the spool is full", Full: true}
			}
			only.answer(wire.ToAttemptID(take.GetToken()), taken)
			time.Sleep(2 * time.Second)
		}
		b.wantOver(leaver, 3, 3)
	})
}
