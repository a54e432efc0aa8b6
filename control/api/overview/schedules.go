package overview

import (
	"ecs/control/observe/history"
	"ecs/control/state"
	"ecs/proto/api"
)

// scheduleRows is how many of the schedules that need attention the overview names.
const scheduleRows = 20

// addSchedules adds the schedules that need attention, and then the paused ones.
func (h *Resource) addSchedules(v *api.Overview, sn *state.Snapshot, owner string) {
	var paused []api.ScheduleNotice
	visible := func(of string) bool { return owner == history.AllOwners || of == owner }
	for n := range h.Schedules.Notices(sn, visible) {
		if n.Reason == api.SchedulePaused {
			paused = append(paused, n)
			continue
		}
		v.SchedulesNeedingAttention++
		if len(v.Schedules) < scheduleRows {
			v.Schedules = append(v.Schedules, n)
		}
	}
	v.Schedules = append(v.Schedules, paused[:min(len(paused), overviewRows)]...)
}
