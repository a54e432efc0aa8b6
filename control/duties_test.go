package control

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"ecs/internal/telemetry/measure"
)

func TestAFailingDutyStartsAgainAndLeavesTheOthersAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		all := &duties{log: slog.New(slog.DiscardHandler), metrics: measure.Discard()}
		var failing, lasting, done int
		all.start(ctx, "failing", func(context.Context) error { failing++; return context.DeadlineExceeded })
		all.start(ctx, "lasting", func(ctx context.Context) error { lasting++; <-ctx.Done(); return ctx.Err() })
		all.start(ctx, "done", func(context.Context) error { done++; return nil })
		if all.running.Wait(); failing < 12 || failing > 30 || lasting != 1 || done != 1 || ctx.Err() == nil {
			t.Errorf("the duties ran %d, %d and %d times, want about 17, 1 and 1 until the end of the term", failing, lasting, done)
		}
	})
}
