package dashboard

import (
	"fmt"
	"net/url"

	"ecs/proto/api"
)

// judgeSchedules adds a concern for each schedule that needs attention. The template "pausedschedules" names the others.
func (v *overviewView) judgeSchedules() {
	states := map[string]string{
		api.ScheduleFailed:  "has failed",
		api.ScheduleStopped: "is stopped",
		api.ScheduleOverdue: "is overdue",
	}
	for _, s := range v.Schedules {
		if s.Reason == api.SchedulePaused {
			v.Paused = append(v.Paused, s)
			continue
		}
		text := fmt.Sprintf("the schedule %s %s: %s", s.Name, states[s.Reason], s.Cause)
		v.concern(text, "See the schedule", "schedules/"+url.PathEscape(s.Name)+"?owner="+url.QueryEscape(s.Owner))
	}
	if all := v.SchedulesNeedingAttention; all > len(v.Schedules)-len(v.Paused) {
		v.concern(fmt.Sprintf("altogether, %s schedules need attention", count(all)), "See the schedules", "schedules")
	}
}
