package tasks

import (
	"time"

	"ecs/control/api/route"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// keepOf parses ?keep. It returns "" if it is absent.
func keepOf(r *route.Request) (api.Keep, error) {
	keep := api.Keep(r.Query.Get("keep"))
	if r.Query.Has("keep") && keep != api.KeepPaused && keep != api.KeepResumed {
		return "", route.BadParameter("keep", "must be paused or resumed")
	}
	return keep, nil
}

// cleanUp cancels an unfinished task unless it is a sandbox that keep describes, and returns the task afterwards.
func (h *Resource) cleanUp(r *route.Request, t *task.Task, keep api.Keep, grace time.Duration) (*task.Task, error) {
	cmd := state.CleanUp{Task: t.ID, Reason: r.CancelReason(t), Grace: grace, KeepResumed: keep == api.KeepResumed}
	if h.State.Snapshot().LogVersion() >= state.LogVersionCleanUps {
		if err := h.Change(r.Context(), cmd, "clean up task "+string(t.ID)); err != nil {
			return nil, err
		}
		return h.State.FindTask(r, string(t.ID))
	}
	// Until an upgrade is finalized, the state cannot decide this.
	if err := h.State.Sync(r.Context()); err != nil {
		return nil, err
	}
	t, err := h.State.FindTask(r, string(t.ID))
	if err != nil || cmd.Keeps(t) {
		return t, err
	}
	return h.Tasks.Stop(r.Context(), t.ID, t.Owner, task.Cancelled, cmd.Reason, grace)
}
