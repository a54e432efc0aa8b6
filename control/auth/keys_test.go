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
func TestNewerCeilingsWaitForTheirLogVersions(t *testing.T) {
	for logVersion := uint32(state.LogVersionObjectStore - 1); logVersion <= state.LogVersionIsolation; logVersion++ {
		store := state.NewStore(state.Limits{})
		entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(state.UseLogVersion{LogVersion: logVersion}, time.Now())}})
		if err == nil {
			_, err = store.Apply(1, entry)
		}
		if err != nil {
			t.Fatal(err)
		}
		keys := NewKeys(KeysConfig{State: acceptingWriter{snapshot: store.Snapshot()}, OneVersion: func() bool { return true }})
		for _, c := range []struct {
			since            uint32
			field            string
			created, changed access.Ceilings
		}{
			{state.LogVersionObjectStore, access.FieldResult, access.Ceilings{Result: 1 << 20}, access.Ceilings{}},
			{state.LogVersionIsolation, access.FieldIsolation, access.Ceilings{Isolation: "gvisor"}, access.Ceilings{}},
			{state.LogVersionHosts, access.FieldHosts, access.Ceilings{Hosts: []string{}}, access.Ceilings{}},
			{state.LogVersionHosts, access.FieldNetworks, access.Ceilings{Networks: []string{"hosts"}}, access.Ceilings{Networks: []string{"hosts"}}},
		} {
			for what, err := range map[string]error{
				"create": keys.PutKey(t.Context(), access.Key{ID: "ann", Ceilings: c.created}, "secret"),
				"change": keys.UpdateKey(t.Context(), access.Key{ID: "ann", Ceilings: c.changed}, []string{c.field}),
			} {
				if errors.Is(err, &task.Error{Code: task.CodeUpgrade}) != (logVersion < c.since) {
					t.Errorf("%s %s with log version %d: got %v", what, c.field, logVersion, err)
				}
			}
		}
	}
}
