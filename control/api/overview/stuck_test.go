package overview

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

func TestItemsOfABatchHideNoStuckTask(t *testing.T) {
	const alice = "alice"
	store := state.NewStore(state.Limits{})
	apply := func(c state.Command) {
		entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(c, time.Now())}})
		if err == nil {
			_, err = store.Apply(store.Snapshot().Index()+1, entry)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	apply(state.Register{Node: task.Node{ID: "a1", Capacity: task.Capacity{MilliCPU: 64000, Memory: 64 << 30}}})
	b := &state.Batch{Items: 2, Parallel: 2, PieceCount: 1, PieceBytes: 1,
		Template: &task.Task{ID: task.ID(strings.Repeat("b", state.BatchIDLength)), Owner: alice, State: task.Pending, Spec: task.Spec{Image: "busybox:1"}}}
	apply(state.StoreBatch{ID: b.ID(), Begin: b, Pieces: []state.Piece{{Sealed: []byte{0}}}})
	apply(state.StartItems{Batch: b.ID(), Items: make([]state.StartedItem, 2)})
	apply(state.Submit{Task: &task.Task{ID: "single", Owner: alice, Spec: b.Template.Spec.WithDefaults(task.V2, false)}})
	for _, want := range []task.ID{b.ItemID(0), "single"} {
		if got := firstStuck(store.Snapshot(), alice, time.Now().Add(time.Minute)); got == nil || got.ID != want {
			t.Fatalf("got %+v, want %s", got, want)
		}
		apply(state.Place{Decisions: []state.Decision{{Task: want, Attempt: 1, Node: "a1", Epoch: store.Snapshot().Node("a1").Epoch}}})
	}
}
