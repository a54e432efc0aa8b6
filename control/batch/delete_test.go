package batch

import (
	"slices"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/test/fake/schedules"
)

func TestTheNewestRunStaysUntilTheNextHasFinished(t *testing.T) {
	s := schedules.New(t)
	expire := func(days time.Duration, want ...task.ID) {
		t.Helper()
		var got []task.ID
		for _, b := range expired(s.Snapshot(), s.Now.Add(days*24*time.Hour)) {
			got = append(got, b.ID())
		}
		if !slices.Equal(got, want) {
			t.Errorf("after %d days: got %v, want %v", days, got, want)
		}
	}
	s.Monthly("a")
	first := s.Cancel(s.Start("a"))
	retry := s.Cancel(s.Batch(state.Batch{Items: 2, Name: "a", RetryOf: first}))
	expire(40)
	expire(401, first, retry)
	second := s.Start("a")
	expire(40)
	s.Cancel(second)
	expire(40, first, retry)
	s.Do(state.ChangeSchedule{Owner: schedules.Owner, Name: "a", Remove: true})
	expire(40, first, retry, second)
}
