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
	MaxPrewarms     = 64   // images
	MaxPrewarmCount = 4096 // containers of one image
)

func (cmd Prewarm) apply(c *change) Outcome {
	switch {
	case cmd.Spec.Image == "":
		return refuse(task.CodeBadRequest, "a prewarm request needs an image")
	case cmd.Count < 0 || cmd.Count > MaxPrewarmCount:
		return refuse(task.CodeBadRequest, fmt.Sprintf("%d containers of an image: want 0 to %d", cmd.Count, MaxPrewarmCount))
	}
	at, found := slices.BinarySearchFunc(c.prewarms, cmd.Spec.Image, byImage)
	switch {
	case cmd.Count == 0 && !found:
		return Outcome{}
	case !found && len(c.prewarms) >= MaxPrewarms:
		return refuse(task.CodeTooLarge, fmt.Sprintf("there are prewarm requests for %d images already, which is the limit; cancel one first", MaxPrewarms))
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

func byImage(w Prewarm, image string) int { return cmp.Compare(w.Spec.Image, image) }

// Prewarms iterates over the prewarm requests, by image.
func (sn *Snapshot) Prewarms() iter.Seq[Prewarm] { return slices.Values(sn.prewarms) }

// Prewarm returns the prewarm request for an image.
func (sn *Snapshot) Prewarm(image string) (Prewarm, bool) {
	at, found := slices.BinarySearchFunc(sn.prewarms, image, byImage)
	if !found {
		return Prewarm{}, false
	}
	return sn.prewarms[at], true
}
