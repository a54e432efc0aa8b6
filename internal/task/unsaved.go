package task

import (
	"fmt"
	"time"
)

// SaveWarning tells the users of a running sandbox that its saves fail, and what is at risk. It is empty if they work.
// The text does not depend on the time, so that clients can tell whether they have shown it before.
func (t *Task) SaveWarning(now time.Time) string {
	failure := t.SaveError
	// Periodic saves do not clear PauseError, so with them it counts only while the pause at the deadline is retried.
	if failure == "" && (t.Spec.SaveEvery == 0 || t.Overdue(now)) {
		failure = t.PauseError
	}
	if failure == "" || t.State != Running {
		return ""
	}
	atRisk := "all its files"
	if t.Saved != nil {
		atRisk = "its changes since " + t.Saved.At.UTC().Format(time.RFC3339)
	}
	return fmt.Sprintf("saving the sandbox %s has failed, so it would lose %s if its container ended: %s",
		t.ID, atRisk, failure)
}
