package container

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/runtime"
)

// If a sandbox's ecs-helper is slow to connect, a call must keep waiting instead of failing with ErrNoHelper. That
// error would make callers abandon a working sandbox. The helper cannot be dead while the sandbox runs, because a
// sandbox ends when its helper ends.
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
