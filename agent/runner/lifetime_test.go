package runner

import (
	"context"
	"testing"

	"ecs/internal/task"
)

func TestARecallEndsOnlyAnAttemptThatIsBeingPrepared(t *testing.T) {
	for _, mayStart := range []bool{false, true} {
		r := &Runner{life: newLifetime(t.Context(), task.AttemptID{}, nil)}
		r.life.setMayStart(mayStart)
		r.Stop(&Stopped{Outcome: task.Cancelled, Reason: task.ReturnedReason}, 0)
		if got := context.Cause(r.life.work); (got == nil) != mayStart {
			t.Errorf("got %v for an attempt that may start: %v", got, mayStart)
		}
	}
}
