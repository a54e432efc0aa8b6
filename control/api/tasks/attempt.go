package tasks

import (
	"cmp"
	"strconv"

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/internal/task"
)

// chooseAttempt returns the record with the output that the parameter attempt asks for. Without the parameter it returns t.
func (h *Resource) chooseAttempt(r *route.Request, t *task.Task, follow bool) (*task.Task, error) {
	if !r.Query.Has("attempt") {
		return t, nil
	}
	number, err := strconv.Atoi(r.Query.Get("attempt"))
	switch {
	case err != nil || number < 1:
		return nil, route.BadParameter("attempt", "must be a whole number from 1")
	case follow:
		return nil, route.BadParameter("attempt", "can't be used with follow")
	case t.State != task.Finished && t.OutputOf(number) == nil:
		// This node's state may be stale: the caller may have learned from another node that the attempt has ended.
		if err := h.State.Sync(r.Context()); err != nil {
			return nil, err
		}
		if t, err = h.State.FindTask(r, string(t.ID)); err != nil {
			return nil, err
		}
	}
	if ended := t.OutputOf(number); ended != nil {
		return ended, nil
	}
	if t.IsLive(number) {
		return t, nil
	}
	// The record that clients see has the same reasons, so both explain them with the same words.
	shown := codec.RenderTask(t, h.State.Snapshot())
	_, err = shown.OfAttempt(number)
	return nil, cmp.Or(err, codec.NoSuchTask())
}
