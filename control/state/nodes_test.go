package state_test

import (
	"slices"
	"testing"

	"ecs/control/state"
)

// Reservations are stored at the end of a log entry. That must not bring back a node that the entry removed.
func TestNodeIsForgottenInTheEntryThatEndsItsLastAttempt(t *testing.T) {
	w := newWorld(t)
	n := w.register("n1")
	attemptID := w.live("t1", "n1")
	w.all(state.LoseNode{Node: n.ID, Epoch: n.Epoch, Left: true}, state.LoseAttempt{AttemptID: attemptID},
		state.ForgetNodes{Nodes: []state.GoneNode{{Node: n.ID, Epoch: n.Epoch}}})
	if got, changed := w.sn().Node(n.ID), slices.Collect(w.sn().NodesSince(0)); got != nil || len(changed) > 0 {
		t.Errorf("Node returns %+v and NodesSince %d nodes, want nil and 0", got, len(changed))
	}
	drain := true
	if out := w.do(state.SetNode{Node: n.ID, Drain: &drain}); out.Err == nil {
		t.Error("the forgotten node could be drained, want a refusal")
	}
}
