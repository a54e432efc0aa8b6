package container

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/runtime"
)

// Callers give a sandbox up when they get ErrNoHelper, so it must not be returned for a helper that is known to live.
func TestASlowHelperOfAnIdleTaskDoesNotCountAsDead(t *testing.T) {
	for idle, want := range map[bool]error{false: runtime.ErrNoHelper, true: context.DeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			link := &helperLink{wanted: true, isSandbox: idle}
			if _, err := link.open(ctx); !errors.Is(err, want) {
				t.Errorf("idle %t: got %v, want %v", idle, err, want)
			}
		})
	}
}
