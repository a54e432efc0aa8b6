package batch

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
)

func TestEachItemGetsItsBestRun(t *testing.T) {
	const items = 3 * pieceItems
	for seed := range uint64(4) {
		s, rng := newService(t), rand.New(rand.NewPCG(seed, 0))
		var family []*state.Batch
		want := make(map[int]Run) // by original index
		for n, share := range []float64{1, rng.Float64(), 0.002, rng.Float64()} {
			d, originals := s.NewDraft("ann"), []int(nil)
			var err error
			for i := range items {
				if rng.Float64() < share {
					originals, err = append(originals, i), errors.Join(err, d.Add(Item{Original: i}))
				}
			}
			err = errors.Join(err, d.Complete(nil))
			stored, refused := s.Submit(t.Context(), state.Batch{Template: &task.Task{ID: ID(task.ID(fmt.Sprint(n))), Owner: "ann"}, Parallel: items}, d)
			if err != nil || refused != nil {
				t.Fatal(err, refused)
			}
			b := new(*stored)
			for end, index := range rng.Perm(len(originals)) {
				code := rng.IntN(2)
				b.Ends = append(b.Ends, state.End(index|(code+1)<<40))
				if old, ok := want[originals[index]]; !ok || code == 0 || !old.Succeeded() {
					want[originals[index]] = Run{b, end}
				}
			}
			family = append(family, b)
		}
		ends := rng.Perm(items)[:1+rng.IntN(1000)]
		runs, err := s.BestRuns(t.Context(), family[0], ends, family[1:])
		for i, end := range ends {
			if index := family[0].Ends[end].Index(); err != nil || runs[i] != want[index] {
				t.Fatalf("seed %d: item %d has the wrong run: %v", seed, index, err)
			}
		}
	}
}
