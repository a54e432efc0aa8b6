package batch

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
)

func TestItemsWaitOnTheirNodesUntilAnUpgradeIsFinalized(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, id := &oneNode{Store: state.NewStore(state.Limits{})}, ID("1")
		change := func(cmd state.Command) {
			t.Helper()
			if err := log.Change(t.Context(), cmd, ""); err != nil {
				t.Fatal(err)
			}
		}
		b := &state.Batch{Template: &task.Task{ID: id, Spec: task.Spec{Retention: time.Hour}}, Items: 2, Parallel: 2, Rate: 10, PieceCount: 1}
		change(state.UseLogVersion{LogVersion: state.LogVersionReturnedItems - 1})
		change(state.StoreBatch{ID: id, Begin: b, Pieces: []state.Piece{{}}})
		change(state.StartItems{Batch: id, Items: make([]state.StartedItem, 2)})
		change(state.Register{Node: task.Node{ID: "n", Capacity: task.Capacity{MilliCPU: 1000, Memory: 1 << 30}}})
		for i := range 2 {
			d := state.Decision{Task: b.ItemID(i), Attempt: 1, Node: "n", Epoch: log.Snapshot().Node("n").Epoch}
			change(state.Place{Decisions: []state.Decision{d}})
		}
		change(state.UpdateBatch{Batch: id, Parallel: 1, Rate: new(1.0 / 60), Paused: new(true)})

		s := &Service{log: log}
		s.turns.Store(newTurns(log))
		turns := make(chan error, 2)
		for i := range 2 {
			go func() {
				given, err := s.AwaitTurn(t.Context(), log.Snapshot().Task(b.ItemID(i)))
				if !given {
					err = errors.Join(err, errNotNear)
				}
				turns <- err
			}()
		}
		time.Sleep(time.Hour)
		if len(turns) > 0 {
			t.Fatalf("got an answer during the pause: %v", <-turns)
		}
		change(state.UpdateBatch{Batch: id, Paused: new(false)})
		if err := errors.Join(<-turns, <-turns); err != nil {
			t.Errorf("got %v, want a turn for each item, although they exceed the new limit", err)
		}
	})
}
