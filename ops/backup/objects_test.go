package backup

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/objectstore/storetest"
	ecsv1 "ecs/proto/ecs/v1"
)

// An image without a name is in the state during its push, and while a sandbox that has started with it exists.
func TestALostLayerIsReportedAlthoughNoNameLeadsToIt(t *testing.T) {
	store := state.NewStore(state.Limits{})
	for _, cmd := range []state.Command{
		state.Found{Cluster: "live"},
		state.BeginBlob{ID: "image-layer", Owner: "ann"},
		state.FinishBlob{Blob: state.Blob{ID: "image-layer", Owner: "ann", Digest: "layer", Bytes: 1}},
		state.BeginBlob{ID: "image-config", Owner: "ann"},
		state.FinishBlob{Blob: state.Blob{ID: "image-config", Owner: "ann", Digest: "app", Layers: []string{"layer"}}},
	} {
		entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(cmd, time.Now())}})
		if err != nil {
			t.Fatal(err)
		}
		out, err := store.Apply(store.Snapshot().Index()+1, entry)
		if err != nil || out[0].Err != nil {
			t.Fatalf("%+v: got %+v and %v", cmd, out, err)
		}
	}
	saved := &Contents{State: store.Snapshot()}
	got, err := saved.CheckLayers(t.Context(), new(storetest.Memory), true)
	if err != nil || !strings.Contains(got.DescribeBroken(), "image-layer (owner ann)") {
		t.Errorf("got %+v and %v, want the layer", got, err)
	}
}
