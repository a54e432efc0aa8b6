package dispatch

import (
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/test/fake/schedules"
)

func TestAgentsKeepTheOutputOfARunBeyondTheNextDueTime(t *testing.T) {
	s := schedules.New(t)
	s.Monthly("a")
	for batch, days := range map[task.ID]float64{s.Start("a"): 16.5 + 7, s.Batch(state.Batch{Items: 1}): 7} {
		got := outputRetention(s.Snapshot(), &task.Task{Owner: schedules.Owner, Batch: batch}, s.Now)
		if float64(got)/float64(24*time.Hour) != days {
			t.Errorf("got %s, want %v days", got, days)
		}
	}
}
