package state_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
)

// When finished tasks are removed in any order, the others stay unchanged, and so do the
// snapshots that readers hold.
func TestForgettingTasksChangesNoOthers(t *testing.T) {
	w := newWorld(t)
	const count = 3000
	dice := rand.New(rand.NewPCG(1, 2))
	var all []task.ID
	for i := range count {
		id := taskID(i)
		if i%7 == 0 {
			id = task.ID(fmt.Sprintf("short%d", i))
		}
		size := dice.IntN(1000)
		if i%100 == 0 {
			size = dice.IntN(200_000)
		}
		w.submit(id, func(t *task.Task) { t.Spec.Command = []string{strings.Repeat("x", size)} })
		w.must(state.Stop{Task: id, Outcome: task.Cancelled})
		all = append(all, id)
	}
	before := w.sn()
	hash := before.Hash()
	dice.Shuffle(count, func(i, j int) { all[i], all[j] = all[j], all[i] })
	for len(all) > 0 {
		n := min(500, len(all))
		w.must(state.Forget{Tasks: all[:n]})
		all = all[n:]
		listed := 0
		for got := range w.sn().Newest(0) {
			if want := before.Task(got.ID); !alike(got, want) || !alike(w.task(got.ID), want) {
				t.Fatalf("task %s: got %+v, want it unchanged", got.ID, got)
			}
			listed++
		}
		if listed != len(all) {
			t.Fatalf("%d tasks are listed, want %d", listed, len(all))
		}
	}
	if before.Hash() != hash {
		t.Error("a reader's data was changed")
	}
}
