package health

import (
	"fmt"
	"time"

	"ecs/control/state"
)

// deletedEarly counts the records that were deleted before their retention ended, yesterday and today (UTC).
func deletedEarly(sn *state.Snapshot, now time.Time) (records int64) {
	for u := range sn.UsageSince(state.DayOf(now) - 1) {
		if u.Day <= state.DayOf(now) {
			records += u.DeletedEarly
		}
	}
	return records
}

// recordsGoEarly returns a warning if deletedEarly finds any records.
func recordsGoEarly(sn *state.Snapshot, now time.Time) []string {
	n := deletedEarly(sn, now)
	if n == 0 {
		return nil
	}
	return []string{fmt.Sprintf("since yesterday, %d finished tasks were deleted with their results and idempotency keys before their retention ended: "+
		"`ecsctl usage` shows their owners, who can choose a shorter retention, or you can raise the setting max_finished (runbook: Records are deleted early)", n)}
}
