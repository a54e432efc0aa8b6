package state

import (
	"cmp"
	"fmt"
	"strings"

	"ecs/internal/task"
)

// endReason returns the reason for the result of a live attempt. The agent of a sandbox that pauses at its deadline
// knows only the sum of the run timeout and the time for retries of the pause, which the owner would not recognise.
func (c *change) endReason(t *task.Task, r *task.Result) string {
	if c.logVersion < LogVersionCallers || r.Outcome != task.TimedOut || t.Spec.PauseAllowance() == 0 {
		return r.Reason
	}
	return fmt.Sprintf("it reached its run timeout of %v, and could not be paused in the %v after that",
		t.Spec.Timeouts.Run, t.Spec.PauseAllowance())
}

// withFailedSave adds to the reason for the end of a container why its files were not saved, if a save has failed.
func (c *change) withFailedSave(t *task.Task, reason string) string {
	failure := cmp.Or(t.SaveError, t.PauseError)
	if c.logVersion < LogVersionCallers || failure == "" || strings.Contains(reason, failure) {
		return reason
	}
	return strings.TrimPrefix(reason+"; saving its files had failed: "+failure, "; ")
}
