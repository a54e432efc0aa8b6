package task

import "strings"

// The reason of a task that has lost a process because its node ran short begins with one of these.
const (
	ShortOfMemory    = shortOf + "memory"
	ShortOfPids      = shortOf + "process ids"
	ShortOfTerminals = shortOf + "terminals"

	shortOf = "the node ran short of "
)

// IsShortage reports whether a reason says that the node ran short. A higher limit does not help such a task.
func IsShortage(reason string) bool { return strings.HasPrefix(reason, shortOf) }
