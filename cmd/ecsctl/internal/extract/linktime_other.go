//go:build !unix

package extract

import "time"

// setLinkTime leaves the time of a symbolic link as it is, because this system has no call for it.
func setLinkTime(string, time.Time) error { return nil }
