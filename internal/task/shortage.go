package task

import "strings"

// The reason of a task that has lost a process because its node ran short begins with one of these.
const (
	ShortOfMemory    = shortOf + "memory"
	ShortOfPids      = shortOf + "process ids"
	ShortOfTerminals = shortOf + "terminals"

	shortOf = "the node ran short of "
)

// OOMKillReason is the reason with which an agent reports a program that has outlived a kill for memory.
const OOMKillReason = "one of its processes was killed because the container was out of memory"

// IsShortage reports whether a reason says that the node ran short. A higher limit does not help such a task.
func IsShortage(reason string) bool { return strings.HasPrefix(reason, shortOf) }

// IsShortageKill reports whether a reason says that processes were killed because the node ran short. In other
// shortages, a task is only kept from starting more processes.
func IsShortageKill(reason string) bool {
	return IsShortage(reason) && strings.Contains(reason, " killed")
}

// FailsByKill reports whether a task has failed although its agent reports the exit code 0, because one of its processes
// was killed for memory or in a shortage. A shell reports only how the last process of a pipeline has ended, so the
// exit code does not show that a part of the work is missing.
func (s *Spec) FailsByKill(r *Result) bool {
	if s.Idle || s.AllowOOMKills || !r.Succeeded() {
		return false
	}
	return r.Usage.OOMKills > 0 || IsShortageKill(r.Reason)
}
