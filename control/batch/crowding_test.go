package batch

import (
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
)

func TestOnlyTheOwnerWithTooManyRecordsWaits(t *testing.T) {
	c := crowding{all: 1100, byOwner: map[string]int{"ann": 1000, "bob": 100}, waitAbove: 1000, storeFails: true}
	for owner, want := range map[string]bool{"ann": true, "bob": false, "new": false} {
		if got := c.holds(&state.Batch{Template: &task.Task{Owner: owner}}); got != want {
			t.Errorf("the batch of %s waits: %v", owner, got)
		}
	}
}

func TestOnlyABatchThatCannotFitMovesItsResultsEarly(t *testing.T) {
	c := crowding{all: 10_000, moveAbove: 90_000, waitAbove: 100_000}
	for items, want := range map[int]bool{90_000: false, 90_001: true} {
		if got := c.moves(&state.Batch{Items: items, Records: state.ItemRecords{Count: c.all}}); got != want {
			t.Errorf("the results of %d items move: %v", items, got)
		}
	}
}
