package batch

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
)

// Each batch has every second item of the one before, which is then forgotten.
func TestRetriesHaveTheVariablesOfTheFirstBatch(t *testing.T) {
	const count = 8 * pieceItems
	s, rng := newService(t), rand.New(rand.NewPCG(1, 1))
	var earlier task.ID
	for step := 1; step <= 4; step *= 2 {
		var items []Item
		for index := 0; index < count; index += step {
			items = append(items, Item{Original: index})
		}
		b, err := s.Submit(t.Context(), state.Batch{Template: &task.Task{ID: ID(task.ID(fmt.Sprint(step)))}, Parallel: 1, RetryOf: earlier}, draftOf(t, s, items))
		if err != nil || s.Cancel(t.Context(), b.ID(), "") != nil || s.log.Change(t.Context(), state.ForgetBatches{Batches: []task.ID{earlier}}, "") != nil {
			t.Fatal("could not prepare the batch: ", err)
		}
		for _, index := range rng.Perm(b.Items) {
			want := []string{fmt.Sprint("ECS_ITEM_INDEX=", index*step), fmt.Sprint("ECS_ITEM_COUNT=", count)}
			if got, err := s.Variables(s.log.Snapshot(), b, b.ItemID(index)); err != nil || !slices.Equal(got, want) {
				t.Fatalf("got %q, %v; want %q", got, err, want)
			}
		}
		earlier = b.ID()
	}
}
