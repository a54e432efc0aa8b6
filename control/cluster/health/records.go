package health

import (
	"fmt"
	"time"

	"ecs/control/limit/room"
	"ecs/control/state"
	"ecs/internal/access"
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

// warnAbove is the part of a pool of results above which operators are warned.
const warnAbove = 0.6

// poolTexts describe the pools of room.Usage, and what an operator can do about them.
var poolTexts = map[string]struct{ content, remedy string }{
	"tasks":   {"tasks that are detached or have a chosen retention", "raise the setting max_finished"},
	"unread":  {"results that no waiting caller has fetched", "raise the setting max_finished"},
	"batches": {"batches", "delete finished ones with `ecsctl batch rm`"},
	"items":   {"the items of batches", "give the cluster an object store or raise the setting max_finished"},
}

// roomWarnings returns a warning for each pool of results that will soon refuse work.
func roomWarnings(pools []room.Usage) (warnings []string) {
	for _, u := range pools {
		if text := poolTexts[u.Pool]; u.Ratio >= warnAbove {
			warnings = append(warnings, fmt.Sprintf("%.0f%% of the room for %s is used, most of it by %s, whose new work is refused at 100%%: "+
				"ask for a shorter retention, or %s (runbook: The room for results runs out)",
				100*u.Ratio, text.content, access.OwnerText(u.Owner), text.remedy))
		}
	}
	return warnings
}

// reuseFactor limits the time spent on room.UsageOf, which looks at all batches. A result is reused for that many times
// as long as it took.
const reuseFactor = 100

// roomUsage is a result of room.UsageOf.
type roomUsage struct {
	pools      []room.Usage
	validUntil time.Time
}

func (r *Reporter) roomUsage() []room.Usage {
	began := time.Now()
	if last := r.lastRoomUsage.Load(); last != nil && began.Before(last.validUntil) {
		return last.pools
	}
	pools := room.UsageOf(r.cfg.Peers.Snapshot(), r.cfg.Room())
	r.lastRoomUsage.Store(&roomUsage{pools: pools, validUntil: began.Add(reuseFactor * time.Since(began))})
	return pools
}
