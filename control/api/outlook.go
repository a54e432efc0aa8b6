package api

import (
	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/task"
)

// outlook is what a task that waits for a node can hope for. It decides how long a caller is kept waiting.
type outlook int

const (
	noHope        outlook = iota // idle tasks have the room, and those do not end by themselves before their deadlines
	programMayEnd                // there is room once programs have ended, but nobody knows when that is
	roomIsComing                 // there is room now, or once the tasks have ended that are being stopped
	machineMayCome
)

// outlookOf judges a pending task. canGrow says whether the cluster can add a machine.
func outlookOf(sn *state.Snapshot, t *task.Task, canGrow bool) outlook {
	mayEnd := func(other *task.Task) bool { return ended(other) || !other.Spec.Idle }
	switch allowed := place.AllowedWithout(sn, t, ended); {
	case allowed && canGrow:
		return machineMayCome
	case allowed && place.FitsWithout(sn, t, ended):
		return roomIsComing
	case place.AllowedWithout(sn, t, mayEnd) && (canGrow || place.FitsWithout(sn, t, mayEnd)):
		return programMayEnd
	}
	return noHope
}
