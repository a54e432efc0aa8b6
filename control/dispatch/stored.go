package dispatch

import (
	"cmp"

	"ecs/internal/objectstore"
	"ecs/internal/task"
)

// checkStored corrects what an agent's result says about the object store. A name that leads out of the
// task's folder would let a stolen agent show the results of one key to another.
func checkStored(r *task.Result, enabled bool) {
	names := []*string{&r.Stdout.Stored, &r.Stderr.Stored}
	if r.Outputs != nil {
		names = append(names, &r.Outputs.Stored)
	}
	for _, name := range names {
		if !objectstore.ValidName(*name) {
			*name = ""
		}
	}
	switch {
	case len(r.OnlyOnAgent()) == 0:
		r.NotStored = ""
	case enabled:
		r.NotStored = cmp.Or(r.NotStored, "its agent did not upload it; it stays there until the leader has copied it to the object store")
	}
}
