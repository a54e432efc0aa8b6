package version

import "cmp"

// FirstReleasedLog are the rules of the first release, 3cfa8d8. Its nodes do not announce
// their rules.
const FirstReleasedLog = 2

// KnownLog returns the newest rules that another node knows, from what it announced.
func KnownLog(announced uint32) uint32 { return cmp.Or(announced, FirstReleasedLog) }
