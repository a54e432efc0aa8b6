package version

import "cmp"

// FirstReleasedLog is the log version of release 1.0.0, whose nodes do not announce one.
const FirstReleasedLog = 2

// KnownLog returns the newest log version that another node supports, given what it has announced.
func KnownLog(announced uint32) uint32 { return cmp.Or(announced, FirstReleasedLog) }
