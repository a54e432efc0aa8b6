package state

import (
	"iter"
	"slices"

	"ecs/internal/access"
	"ecs/internal/task"
)

// This file counts the files of sandboxes that were paused by default; see task.PausesByDefault. Nobody has asked
// to store them, so they must not keep their owner from storing or running anything. Their blobs therefore count apart
// from the owner's stored bytes, until somebody asks to keep an image that has them. Package images limits that count.

// unaskedReserve is how much of an owner's share of imageRecordsBytes a pause by default must leave free.
const unaskedReserve = imageRecordsBytes / 4

// isUnasked reports whether the bytes of a blob count apart from its owner's stored bytes.
func (b *Blob) isUnasked() bool {
	if b.isImage() || b.Unused() {
		return b.Unasked
	}
	return b.askedUses == 0
}

// asksFor returns 1 if an image makes its layer with that index count towards stored bytes, and otherwise 0.
func (b *Blob) asksFor(layer int) int {
	if b.Unasked && layer >= b.AskedLayers {
		return 0
	}
	return 1
}

// UnaskedBytes returns how many bytes the sandboxes keep that were paused by default, of an owner and of all owners.
func (x Images) UnaskedBytes(owner string) (own, all int64) {
	return storedBy(x.unasked, owner), x.allUnasked
}

// UnaskedByOwner iterates over the owners that have UnaskedBytes.
func (x Images) UnaskedByOwner() iter.Seq[Stored] { return x.unasked.Scan }

// countBytes adds the size of a blob to the count that it belongs to (sign 1), or subtracts it (sign -1).
func (c *change) countBytes(b *Blob, sign int) {
	more := int64(sign) * b.Bytes
	if !b.isUnasked() {
		c.countStored(b.Owner, more)
		return
	}
	c.images.allUnasked += more
	now := Stored{Owner: b.Owner, Bytes: storedBy(c.images.unasked.Current(), b.Owner) + more}
	if now.Bytes == 0 {
		c.images.unasked.Remove(now)
	} else {
		c.images.unasked.Insert(now)
	}
}

// replaceBlob replaces a blob with its changed copy.
func (c *change) replaceBlob(old, b *Blob) {
	c.images.put(b)
	if old.isUnasked() != b.isUnasked() {
		c.countBytes(old, -1)
		c.countBytes(b, 1)
	}
}

// setUnasked changes Blob.Unasked and Blob.AskedLayers of an image.
func (c *change) setUnasked(old *Blob, unasked bool, askedLayers int) {
	image := *old
	image.Unasked, image.AskedLayers = unasked, askedLayers
	c.replaceBlob(old, &image)
	for i, layer := range image.Layers {
		c.countUses(image.Owner, layer, 0, image.asksFor(i)-old.asksFor(i))
	}
}

// refuseBytes returns an error if a blob does not fit into its owner's quota. The layers of an image count too, if
// they have not done so far.
func (c *change) refuseBytes(b *Blob) error {
	limits, _ := c.access.ceilings.Get([]byte(b.Owner))
	need := b.Bytes
	for _, layer := range c.images.current().Layers(b) {
		if layer.isUnasked() {
			need += layer.Bytes
		}
	}
	if room, refusal := roomForImages(b.Owner, storedBy(c.stored.Current(), b.Owner), limits); need > room {
		return refusal
	}
	return nil
}

// askFor makes an image count towards its owner's stored bytes, or returns an error if it does not fit.
func (c *change) askFor(owner, digest string) error {
	image := c.images.current().Blob(owner, digest)
	if image == nil || !image.Unasked {
		return nil
	}
	if err := c.refuseBytes(image); err != nil {
		return err
	}
	c.setUnasked(image, false, 0)
	return nil
}

// countSave decides to which count the image of a new save belongs, or returns an error if there is no room for it.
// t is the sandbox before that save.
func (c *change) countSave(t *task.Task, cmd NoteSaved, image *Blob) error {
	if cmd.Running || !isAutomatic(cmd.Cause) || !task.PausesByDefault(t) {
		return c.askFor(t.Owner, image.Digest)
	}
	if !c.images.hasRoom(t.Owner, savedMemory(t)+unaskedReserve) {
		return &task.Error{Code: task.CodeTooMany, Message: access.OwnerText(t.Owner) +
			" has too many saved sandboxes and images for a pause by default: end some with `ecsctl kill`"}
	}
	switch {
	case t.Saved.PausedFor() != task.PauseRequested:
		// The sandbox has not changed since a periodic save or a move. After a failed try the room may be full, so the
		// files then stay within the quota.
		if !image.Unused() && image.uses == usesBy(t, image) && t.PauseError == "" {
			c.setUnasked(image, true, 0)
		}
	case image.Unasked: // What the owner has asked to keep must not use up the room for other sandboxes.
		asked := slices.IndexFunc(c.images.current().Layers(image), (*Blob).isUnasked)
		if asked < 0 {
			asked = len(image.Layers)
		}
		c.setUnasked(image, true, asked)
	}
	return nil
}

// usesBy returns how many of an image's uses are those of one sandbox.
func usesBy(t *task.Task, image *Blob) (uses int) {
	if t.Saved != nil && t.Saved.Digest == image.Digest {
		uses++
	}
	if t.Spec.Stored.Digest == image.Digest {
		uses++
	}
	return uses
}

// confirmPause turns a pause that nobody has asked for into a requested one, which lasts longer.
func (c *change) confirmPause(t *task.Task) Outcome {
	if err := c.askFor(t.Owner, t.Saved.Digest); err != nil {
		return Outcome{Err: err}
	}
	next := *t
	keepPaused(&next)
	if isAutomatic(t.Paused.Cause) { // Callers must still learn of any other cause.
		c.pause(&next, task.PauseRequested, pausedOnRequest)
	}
	c.put(t, &next)
	return Outcome{Task: &next}
}

// NeedsConfirmation reports whether PauseWaiting makes a sandbox that is paused already stay for longer.
func NeedsConfirmation(t *task.Task) bool {
	if task.PausedUnasked(t) {
		return isAutomatic(t.Paused.Cause) || t.Saved.Cause != task.PauseRequested
	}
	return t.PausedByRollback() && t.KeepsDeadline()
}

func isAutomatic(cause task.PauseCause) bool {
	return cause == task.PauseDeadline || cause == task.PauseIdle
}
