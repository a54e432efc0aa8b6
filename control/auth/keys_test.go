package auth

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// acceptingWriter has a fixed state, and accepts every change without applying it.
type acceptingWriter struct {
	Writer
	snapshot *state.Snapshot
}

func (w acceptingWriter) Snapshot() *state.Snapshot { return w.snapshot }

func (acceptingWriter) Change(context.Context, state.Command, string) error { return nil }

// A control node of an earlier release would drop the ceiling, or refuse to change it.
func TestTheCeilingOnResultsWaitsForItsLogVersion(t *testing.T) {
	for logVersion, refused := range map[uint32]bool{state.LogVersionObjectStore - 1: true, state.LogVersionObjectStore: false} {
		store := state.NewStore(state.Limits{})
		entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(state.UseLogVersion{LogVersion: logVersion}, time.Now())}})
		if err == nil {
			_, err = store.Apply(1, entry)
		}
		if err != nil {
			t.Fatal(err)
		}
		keys := NewKeys(KeysConfig{State: acceptingWriter{snapshot: store.Snapshot()}, OneVersion: func() bool { return true }})
		for what, err := range map[string]error{
			"create": keys.PutKey(t.Context(), access.Key{ID: "ann", Ceilings: access.Ceilings{Result: 1 << 20}}, "secret"),
			"remove": keys.UpdateKey(t.Context(), access.Key{ID: "ann"}, []string{access.FieldResult}),
		} {
			if errors.Is(err, &task.Error{Code: task.CodeUpgrade}) != refused {
				t.Errorf("%s with log version %d: got %v", what, logVersion, err)
			}
		}
	}
}
