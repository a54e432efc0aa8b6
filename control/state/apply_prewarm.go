package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"ecs/internal/task"
)

// Limits on prewarm requests: every agent receives its share with every heartbeat.
const (
	MaxPrewarms     = 64   // requests
	MaxPrewarmCount = 4096 // containers of one image
)

func (cmd Prewarm) apply(c *change) Outcome {
	switch {
	case cmd.Spec.Image == "":
		return refuse(task.CodeBadRequest, "a prewarm request needs an image")
	case cmd.Count < 0 || cmd.Count > MaxPrewarmCount:
		return refuse(task.CodeBadRequest, fmt.Sprintf("%d containers of an image: want 0 to %d", cmd.Count, MaxPrewarmCount))
	}
	at, found := slices.BinarySearchFunc(c.prewarms, cmd, byImageAndOwner)
	if c.logVersion < LogVersionOwnPrewarms {
		at, found = slices.BinarySearchFunc(c.prewarms, cmd, byImage)
	}
	switch {
	case cmd.Count == 0 && !found:
		return Outcome{}
	case !found && len(c.prewarms) >= MaxPrewarms:
		return refuse(task.CodeTooLarge, fmt.Sprintf("there are %d prewarm requests already, which is the limit; cancel one first", MaxPrewarms))
	}
	prewarms := slices.Clone(c.prewarms) // snapshots share the old slice
	switch {
	case cmd.Count == 0:
		prewarms = slices.Delete(prewarms, at, at+1)
	case found:
		prewarms[at] = cmd
	default:
		prewarms = slices.Insert(prewarms, at, cmd)
	}
	c.prewarms = prewarms
	return Outcome{}
}

// Task returns a task like those for which a request keeps containers.
func (cmd Prewarm) Task() *task.Task {
	return &task.Task{Owner: cmd.Owner, SubmittedBy: cmd.SubmittedBy, Spec: cmd.Spec}
}

func byImage(a, b Prewarm) int { return cmp.Compare(a.Spec.Image, b.Spec.Image) }

func byImageAndOwner(a, b Prewarm) int { return cmp.Or(byImage(a, b), cmp.Compare(a.Owner, b.Owner)) }

// Prewarms iterates over the prewarm requests, by image and owner.
func (sn *Snapshot) Prewarms() iter.Seq[Prewarm] { return slices.Values(sn.prewarms) }

// PrewarmsOf returns the prewarm requests of all owners for the name of an image.
func (sn *Snapshot) PrewarmsOf(image string) (found []Prewarm) {
	for i := range sn.prewarms {
		if sn.prewarms[i].Spec.Image == image {
			found = append(found, sn.prewarms[i])
		}
	}
	return found
}
