package peer

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// Gossip tries only a few addresses at a time.
func TestLostAgentsDoNotHideTheAddressesOfTheOthers(t *testing.T) {
	store := state.NewStore(state.Limits{})
	apply := func(cmd state.Command) {
		entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(cmd, time.Now())}})
		if err != nil {
			t.Fatal(err)
		}
		if out, err := store.Apply(store.Snapshot().Index()+1, entry); err != nil || out[0].Err != nil {
			t.Fatal(out, err)
		}
	}
	for i := range 50 {
		id := task.NodeID(fmt.Sprint("a", i))
		apply(state.Register{Node: task.Node{ID: id, GossipAddr: string(id) + ":1", Capacity: task.Capacity{MilliCPU: 1000, Memory: 1 << 30}}})
		if i > 0 {
			apply(state.LoseNode{Node: id, Epoch: store.Snapshot().Node(id).Epoch})
		}
	}
	if got := new(Directory).GossipAddrs(store.Snapshot()); len(got) != 1+fewLost || !slices.Contains(got, "a0:1") {
		t.Errorf("got %v, want a0 and %d lost agents", got, fewLost)
	}
}
