package task

import (
	"fmt"
	"time"
)

// Rollback describes the last time that a sandbox lost its container, and went back to its saved files. That happens
// in a crash, and when a move or an automatic pause ends processes of the user.
type Rollback struct {
	At      time.Time // by the leader's wall clock
	To      time.Time // the Saved.At of those files
	Attempt int       // the one that was lost
	Told    bool      // a call has failed in order to report it
	// Reason says why the container has ended, and why saves had failed. It is empty before log version 10.
	Reason string
	// FilesKept means that the files were saved at the container's end, so that only processes were lost.
	FilesKept bool
}

// Untold reports whether a caller has yet to learn of the rollback. r may be nil.
func (r *Rollback) Untold() bool { return r != nil && !r.Told }

// LostChanges reports whether the rollback may have undone changes to files. r may be nil.
func (r *Rollback) LostChanges() bool { return r != nil && !r.FilesKept }

// Explain describes the rollback to the sandbox's owner.
func (r *Rollback) Explain() string {
	var why string
	if r.Reason != "" {
		why = " (" + r.Reason + ")"
	}
	if r.FilesKept {
		return fmt.Sprintf("the processes of the sandbox were ended at %s%s, so their work may be incomplete; "+
			"the files are kept", r.To.UTC().Format(time.RFC3339), why)
	}
	return fmt.Sprintf("the sandbox lost its container%s and went back to its last save, "+
		"so its processes have ended and it has lost all changes since %s", why, r.To.UTC().Format(time.RFC3339))
}

// RolledBackSince reports whether the task has had a rollback that an earlier version of its record lacks.
func (t *Task) RolledBackSince(earlier *Task) bool {
	return t.Rollback != nil && (earlier.Rollback == nil || earlier.Rollback.Attempt != t.Rollback.Attempt)
}

// PausedByRollback reports whether the loss of its container has paused the task. Before log version 9, a loss left no Rollback.
func (t *Task) PausedByRollback() bool {
	return t.Paused != nil && t.Paused.Cause == PauseLost && t.Rollback != nil
}
