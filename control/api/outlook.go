package api

import (
	"ecs/control/state"
	"ecs/internal/task"
)

// Room tells what could make room for a task that waits for a node.
type Room struct {
	// FitsWithout and AllowedWithout are those of package place.
	FitsWithout, AllowedWithout func(sn *state.Snapshot, t *task.Task, ends func(*task.Task) bool) bool
	// CanGrow reports whether a scaler can add a machine now.
	CanGrow func() bool
}

// ampleRoom expects every task to get a node soon.
func ampleRoom() *Room {
	always := func(*state.Snapshot, *task.Task, func(*task.Task) bool) bool { return true }
	return &Room{FitsWithout: always, AllowedWithout: always, CanGrow: func() bool { return false }}
}

// outlook is what a task that waits for a node can hope for. It decides how long a caller is kept waiting.
type outlook int

const (
	noHope        outlook = iota // idle tasks have the room, and those do not end by themselves before their deadlines
	programMayEnd                // there is room once programs have ended, but nobody knows when that is
	roomIsComing                 // there is room now, or once the tasks have ended that are being stopped
	machineMayCome
)

// outlook judges a pending task.
func (r *Room) outlook(sn *state.Snapshot, t *task.Task) outlook {
	canGrow := r.CanGrow()
	mayEnd := func(other *task.Task) bool { return ended(other) || !other.Spec.Idle }
	switch allowed := r.AllowedWithout(sn, t, ended); {
	case allowed && canGrow:
		return machineMayCome
	case allowed && r.FitsWithout(sn, t, ended):
		return roomIsComing
	case r.AllowedWithout(sn, t, mayEnd) && (canGrow || r.FitsWithout(sn, t, mayEnd)):
		return programMayEnd
	}
	return noHope
}
