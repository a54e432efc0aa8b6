package container

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/runtime"
)

// A call to a sandbox must keep waiting for a slow helper, and must not fail with ErrNoHelper. Callers abandon the
// sandbox when they get that error. But a sandbox ends when its helper does, so the helper of a running sandbox is
// alive.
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
