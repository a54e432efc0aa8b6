package placement

import (
	"fmt"
	"time"

	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/task"
)

// pauseSandboxes runs the load's sandboxes and pauses them, each with an image of its own.
func (c *cluster) pauseSandboxes(l Load) error {
	spec := task.Spec{Image: "docker.io/library/busybox:1", Idle: true, Exec: true, Timeouts: task.Timeouts{Total: time.Hour}}.WithDefaults(task.V2, false)
	planner := place.NewPlanner(c.store.Snapshot(), place.Hints{})
	for first := 0; first < l.Paused; first += batch {
		var submits []state.Command
		for i := first; i < min(first+batch, l.Paused); i++ {
			submits = append(submits, state.Submit{Task: &task.Task{ID: task.ID(fmt.Sprintf("box%08d", i)), Owner: l.owner(i), API: task.V2, Spec: spec}})
		}
		if err := c.applyAll(submits); err != nil {
			return err
		}
		sn := c.store.Snapshot()
		planner.Update(sn)
		decisions := planner.Place(batch)
		commands := []state.Command{state.Place{Decisions: decisions}}
		for _, d := range decisions {
			commands = append(commands, pauseCommands(attemptOf(d), sn.Task(d.Task).Owner)...)
		}
		if err := c.applyAll(commands); err != nil {
			return err
		}
	}
	if n := c.store.Snapshot().Counts().Paused; n != l.Paused {
		return fmt.Errorf("%d sandboxes are paused, want %d", n, l.Paused)
	}
	return nil
}

// pauseCommands returns what the log has for the pause of a live attempt.
func pauseCommands(id task.AttemptID, owner string) []state.Command {
	layer, image := "layer-"+string(id.Task), "image-"+string(id.Task)
	return []state.Command{
		state.BeginBlob{ID: layer, Owner: owner},
		state.FinishBlob{Blob: state.Blob{ID: layer, Owner: owner, Digest: layer}},
		state.BeginBlob{ID: image, Owner: owner},
		state.FinishBlob{Blob: state.Blob{ID: image, Owner: owner, Digest: image, Layers: []string{layer}}},
		state.NoteSaved{AttemptID: id, Digest: image, Cause: task.PauseRequested},
		state.Finish{AttemptID: id, Result: task.Result{Outcome: task.Paused}},
	}
}
