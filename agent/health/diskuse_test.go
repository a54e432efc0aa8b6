package health

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

type slowToCount struct{ runtime.Container }

func TestMetricsDoNotDelayTheCountsThatProtectTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		program := &writer{Program: &Program{Container: slowToCount{}}}
		w := &diskWatch{writers: map[task.AttemptID]*writer{{}: program}, short: time.Now()}
		for _, want := range []int64{0, 7} {
			used, _ := w.useOf(t.Context(), task.AttemptID{})
			if used.Bytes != want || !w.isDue(program) {
				t.Errorf("the size is %d, want %d; a count for the full disk is due: %t", used.Bytes, want, w.isDue(program))
			}
			w.running.Wait()
		}
	})
}

func (slowToCount) Written(ctx context.Context) (runtime.Written, error) {
	<-ctx.Done()
	return runtime.Written{Bytes: 7}, ctx.Err()
}
