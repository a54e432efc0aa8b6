package dispatch

import (
	"slices"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

func TestAnUnhealthyNodeLearnsWhoWaitsForIt(t *testing.T) {
	leading(t, func(b *bench) {
		a := b.connect("a1", 0)
		for _, owner := range []string{"ann", "bob", "cat", "dan", "eve"} {
			spec := task.Spec{Image: "i", Command: []string{"true"}}.WithDefaults(task.V2, false)
			if owner == "ann" {
				spec.Placement.Zones = []string{"another"}
			}
			if owner == "cat" {
				spec.Resources.Memory = 1 << 40
			}
			b.propose(state.Submit{Task: &task.Task{ID: task.ID(owner), Owner: owner, Spec: spec}})
		}
		for unfit, want := range map[string][]string{"": nil, "its disk is full": {"bob", "dan"}} {
			// Send two heartbeats. The leader records a change in the node's health in the background, so its response
			// to the first heartbeat may still be based on the old health. The second response has the up-to-date
			// QueuedOwners.
			for n := range uint64(2) {
				beat := &ecsv1.Heartbeat{Number: n, Unfit: unfit}
				a.in <- &ecsv1.AgentMessage{Kind: &ecsv1.AgentMessage_Heartbeat{Heartbeat: beat}}
				time.Sleep(time.Second)
			}
			answers := got(a, (*ecsv1.ControlMessage).GetHeartbeat)
			if owners := answers[len(answers)-1].GetQueuedOwners(); !slices.Equal(owners, want) {
				t.Errorf("with the problem %q: got %q, want %q", unfit, owners, want)
			}
		}
	})
}
