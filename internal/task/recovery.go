package task

// Recovery says what a restored or recovered cluster knows about a sandbox that the earlier cluster may have started.
// It is empty for other tasks, and again once the sandbox has been placed or has finished.
type Recovery string

// The steps by which a cluster takes a sandbox over, in order.
const (
	// RecoverySought means that any agent may run the sandbox, whatever its record says.
	RecoverySought Recovery = "sought"
	// RecoveryClaimed means that an agent has named its last attempt. A later one may still run elsewhere, because
	// agents also name ended attempts whose results have not been acknowledged.
	RecoveryClaimed Recovery = "claimed"
	// RecoverySaved means that this cluster has saved the files of that attempt. So it was running, and there is no later one.
	RecoverySaved Recovery = "saved"
)

// The reasons of the attempts that were live in a restored or recovered state, and do not go on.
const (
	RecoveredReason = "the cluster was restored or recovered, and only sandboxes keep running through that"
	UnclaimedReason = "the cluster was restored or recovered, and no agent has come back with the sandbox"
	// UnclaimedProgramReason replaces UnclaimedReason for a task that is not idle, since log version 10.
	UnclaimedProgramReason = "the cluster was restored or recovered, and no agent has reported the task since, " +
		"so its result is unknown"
)

// IsUnclaimedReason reports whether a reason says that no agent has claimed a task after a recovery.
func IsUnclaimedReason(reason string) bool {
	return reason == UnclaimedReason || reason == UnclaimedProgramReason
}

// MayHaveNewerImage reports whether the live attempt may have started from other files than those of Spec.Stored,
// because the cluster has lost the record of a pause or a move.
func (t *Task) MayHaveNewerImage() bool {
	return t.Recovery != "" && t.Spec.Idle && t.LastAttempt() > 1
}
