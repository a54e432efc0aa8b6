package pause

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/state"
	"ecs/control/store/images"
	"ecs/internal/objectstore"
	"ecs/internal/task"
)

// uncalled are agents whose sandboxes have had no call for an hour. Any try to save one panics.
type uncalled struct{ Agents }

func (uncalled) Unused(context.Context, *task.Task) (time.Duration, error) { return time.Hour, nil }

func TestABackgroundProcessAloneDoesNotLetASandboxFillTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSavingCluster(t)
		c.apply(state.Register{Node: task.Node{ID: "n", Capacity: task.Capacity{MilliCPU: 4000, Memory: 1 << 40},
			Attributes: map[string]string{task.AttributeExec: "true", task.AttributePause: "true"}}})
		epoch := c.Snapshot().Node("n").Epoch
		spec := task.Spec{Image: "a", Idle: true, PauseByDefault: true}.WithDefaults(task.V2, false)
		c.apply(state.Submit{Task: &task.Task{ID: "box", Owner: "ann", Spec: spec}, Node: "n", Epoch: epoch})
		c.apply(state.Progress{AttemptID: task.AttemptID{Task: "box", Attempt: 1, Epoch: epoch}, StartedAt: time.Now()})
		time.Sleep(time.Until(c.Snapshot().Task("box").Deadline()) + time.Second)

		full := func() objectstore.Space { return objectstore.Space{Bytes: 1 << 30} }
		s := &Service{State: c, Agents: uncalled{}, Log: slog.New(slog.DiscardHandler),
			Room:    &images.UnaskedRoom{State: c, Limit: func() int64 { return 0 }, Space: full},
			HasWork: func(context.Context, *task.Task) bool { return true },
			Change:  func(_ context.Context, cmd state.Command, _ string) error { c.apply(cmd); return nil }}
		use := new(usage)
		try := func() error { return s.tryOverdue(t.Context(), newTurns().byDefault, "ann", "box", use) }
		err := try()
		if err == nil || !strings.Contains(err.Error(), "max_default_pauses") {
			t.Errorf("got %v, want the refusal of the room", err)
		}
		s.HasWork = func(context.Context, *task.Task) bool { return false } // The process has left its results.
		time.Sleep(time.Second)
		if err := try(); err == nil {
			t.Error("the second try has no error")
		}
		if box := c.Snapshot().Task("box"); box.Ending() {
			t.Errorf("the sandbox has been stopped before the end of its grace period: %s", box.StopReason)
		}
	})
}
