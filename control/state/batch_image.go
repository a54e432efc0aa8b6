package state

import (
	"cmp"
	"strings"

	"ecs/internal/task"
)

// maxPinBytes is far more than two digests need.
const maxPinBytes = 1024

// PinImage decides which image the items of a batch run. Only the first of these commands for a batch has an effect.
type PinImage struct {
	Batch task.ID
	Pin   task.ImagePin
}

func (cmd PinImage) apply(c *change) Outcome {
	b := c.batches.get(cmd.Batch)
	switch {
	case c.logVersion < LogVersionImagePins:
		return Outcome{Err: ErrLogVersionPending("pinning the image of a batch")}
	case cmd.Pin.IsZero() || len(cmd.Pin.Digest)+len(cmd.Pin.LocalID) > maxPinBytes:
		return refuse(task.CodeBadRequest, "the digest of the image is malformed")
	case b == nil:
		return refuse(task.CodeNotFound, "there is no such batch")
	case ImageDigestOf(b) != "":
		return Outcome{Existed: true}
	}
	c.batches.change(cmd.Batch).Image = cmd.Pin
	return Outcome{}
}

// ImageDigestOf returns the digest of the image that the items of a batch run, or "" if that is not decided yet. A stored
// image and a name with a digest need no pin.
func ImageDigestOf(b *Batch) string {
	_, named, _ := strings.Cut(b.Template.Spec.PinnedImage(), "@")
	return cmp.Or(named, b.Image.String())
}
