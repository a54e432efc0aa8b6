package sandboxes_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// lateFollower reads a stopped task only after its agent has reported the end.
type lateFollower struct{ *apitest.World }

func (f lateFollower) Stop(
	ctx context.Context, id task.ID, owner string, outcome task.Outcome, reason string, grace time.Duration,
) (*task.Task, error) {
	stopped, err := f.World.Stop(ctx, id, owner, outcome, reason, grace)
	if err == nil && stopped.Live() != nil {
		f.Finish(stopped.Live().AttemptID(id), task.Result{Outcome: outcome})
	}
	return f.Snapshot().Task(id), err
}

func TestOnlyTheEndOfAPausedSandboxHasANoticeAboutItsLayers(t *testing.T) {
	for _, isPaused := range []bool{false, true} {
		late := func(c *apitest.Config) { c.Tasks = lateFollower{c.Reader.(*apitest.World)} }
		w := apitest.NewSandboxWorld(t, apitest.KeepingFiles(new(storetest.Memory)), late)
		w.Apply(state.Found{Cluster: "c"})
		_, path := w.Sandbox()
		w.Do(http.MethodPost, path+"/fork", "") // The copy uses the same layers.
		if isPaused {
			w.Do(http.MethodPost, path+"/pause", "")
		}
		answer := w.Do(http.MethodPost, path+"/cancel", "")
		notice := answer.Header.Get(api.HeaderNotice)
		if got := w.Task(answer).State; got != api.StateFinished || (notice != "") != isPaused {
			t.Errorf("paused %v: got the state %s and the notice %q", isPaused, got, notice)
		}
	}
}
