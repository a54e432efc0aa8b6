package extract

import "time"

// nearestInNanoseconds returns the time closest to t whose nanoseconds since 1970 fit into an int64. Those are the
// times from 1677 to 2262.
func nearestInNanoseconds(t time.Time) time.Time {
	epoch := time.Unix(0, 0)
	return epoch.Add(t.Sub(epoch)) // Sub saturates
}
