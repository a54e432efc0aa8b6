package state

import (
	"time"

	"ecs/internal/task"
)

// lossWithin is how long after the end of its lease an attempt is declared lost at the latest, if there is a leader.
const lossWithin = time.Minute

// KeepLastSave stands in for a requested pause while the sandbox's machine does not respond. If the attempt is lost,
// its last save is kept for as long as the files of a paused sandbox. The deadline moves beyond the lease, so that it
// does not delete that save first. The command is refused if the sandbox has no save.
type KeepLastSave struct {
	AttemptID task.AttemptID
	// PauseLater sets task.Task.PauseWanted. It is for a caller who is told that the pause has succeeded.
	PauseLater bool
}

func (cmd KeepLastSave) apply(c *change) Outcome {
	t := c.liveTask(cmd.AttemptID)
	switch {
	case c.logVersion < LogVersionCallers:
		return Outcome{Err: ErrLogVersionPending("pausing a sandbox whose machine does not respond")}
	case t == nil || t.StopAs != "" || t.Saved == nil:
		return c.stale(cmd.AttemptID)
	}
	next := *t
	next.PauseWanted = t.PauseWanted || cmd.PauseLater
	keepPaused(&next)
	if lost := c.now.Add(t.Spec.Lease + lossWithin); t.Overdue(lost) {
		next.MovedDeadline = lost
	}
	c.put(t, &next)
	return Outcome{Task: &next}
}

// pauseIfWanted completes a wanted pause after the sandbox's attempt has ended in any way. No snapshot may share t.
func (c *change) pauseIfWanted(t *task.Task) {
	if !t.PauseWanted {
		return
	}
	t.PauseWanted = false
	keepPaused(t)
	if t.Paused == nil {
		c.pause(t, task.PauseRequested, pausedOnRequest)
	}
}
