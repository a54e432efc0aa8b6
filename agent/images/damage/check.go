package damage

import (
	"context"
	"slices"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/wait"
)

// maxExamined limits how many error messages Examine remembers for each image. Examine remembers why containers have
// failed to start, so that it does not check the image twice for the same error.
const maxExamined = 64

// repeatAfter is the pause before Recheck repeats a check that was aborted.
const repeatAfter = 500 * time.Millisecond

// Condition is what a Detector knows about the files of an image.
type Condition int

// These are the conditions of an image.
const (
	Unknown Condition = iota
	Intact
	Damaged
)

// ObserveStart tells the Detector that a container of the image with the given id has started or has failed to start.
// The Detector asks the container c, unless it is nil, where the image's layers are. If the layers are due to be
// checked for damage, ObserveStart requests the check and does not wait for it.
func (d *Detector) ObserveStart(ctx context.Context, id string, c runtime.Container, failed bool) {
	if d == nil {
		return
	}
	d.mu.Lock()
	image := d.images[id]
	needsDirs := image != nil && (image.dirs == nil || failed || time.Now().After(image.due))
	d.mu.Unlock()

	var dirs []string
	if layered, ok := c.(runtime.Layered); ok && needsDirs {
		dirs = layered.ImageDirs(ctx)
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	if image == nil || d.images[id] != image {
		return
	}
	dirsDiffer := dirs != nil && !slices.Equal(dirs, image.dirs)
	if image.dirs == nil {
		image.dirs = dirs
	} else if dirsDiffer && image.pending == nil {
		// The layers have moved to new directories, so the image was pulled again, for example by an operator. Start a
		// new record, because the checksums of the old directories no longer apply.
		image = &imageRecord{Name: image.Name, Aliases: image.Aliases, Digest: image.Digest, dirs: dirs}
		d.images[id] = image
	}
	if image.dirs != nil && time.Now().After(image.due) {
		d.requestLocked(image)
	}
}

// Examine returns the condition of an image after a container has failed to start. failure is the text of the error.
// Examine waits for a new check of the image's layers, and returns Unknown if ctx ends first or if the check is
// aborted, for example for lack of file descriptors. The check is skipped if the image is known to be damaged, or was
// already checked completely after the same failure.
func (d *Detector) Examine(ctx context.Context, id, failure string) Condition {
	if d == nil {
		return Unknown
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	image := d.images[id]
	if image == nil || image.dirs == nil {
		return Unknown
	}
	if !slices.Contains(image.examined, failure) && !d.damagedLocked(image) {
		c := d.requestUrgentLocked(image)
		d.mu.Unlock()
		err := wait.Signal(ctx, c.done)
		d.mu.Lock()
		if err != nil || d.images[id] != image {
			return Unknown
		}
		if c.aborted && !d.damagedLocked(image) {
			return Unknown
		}
		excess := max(0, len(image.examined)+1-maxExamined)
		image.examined = append(image.examined[excess:], failure)
	}
	switch {
	case d.damagedLocked(image):
		return Damaged
	case image.Layers == nil || slices.ContainsFunc(image.Layers, func(l Layer) bool { return !l.Fresh }):
		return Unknown
	}
	return Intact
}

// Recheck is called after a program has failed. It requests a check of the program's image for damage, unless the image
// has just been checked. The returned function waits for the check and reports whether the image is damaged. That
// function repeats a check that was aborted, and returns false if its context ends first.
func (d *Detector) Recheck(id string) (damaged func(context.Context) bool) {
	if d == nil {
		return func(context.Context) bool { return false }
	}
	c := d.requestAfterFailure(id)
	return func(ctx context.Context) bool {
		for c != nil {
			if wait.Signal(ctx, c.done) != nil {
				return false
			}
			// Repeating the check is useless if no earlier checksums exist to compare with.
			worthRepeating := c.aborted && d.DamagedWith(id) == nil && d.Layers(id) != nil
			if !worthRepeating {
				break
			}
			if wait.Sleep(ctx, repeatAfter) != nil {
				return false
			}
			c = d.requestAfterFailure(id)
		}
		return len(d.DamagedWith(id)) > 0
	}
}

// requestAfterFailure requests an urgent check of an image. It returns nil if the image's layers are not known, or have
// just been checked.
func (d *Detector) requestAfterFailure(id string) *check {
	d.mu.Lock()
	defer d.mu.Unlock()
	image := d.images[id]
	if image == nil || image.dirs == nil || !time.Now().After(image.dueAfterFailure) {
		return nil
	}
	return d.requestUrgentLocked(image)
}

// HasChanged reports whether the layer in dir may be damaged. It computes the layer's checksum now, and compares the
// result with the first checksum that was recorded for the layer. If there is a first checksum but the new one cannot
// be computed, HasChanged returns true, and does not mark the layer as damaged.
func (d *Detector) HasChanged(ctx context.Context, dir string) bool {
	now, _, err := measureLayer(ctx, dir)
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.layerLocked(dir)
	if before == nil {
		return d.damaged[dir]
	}
	if err != nil {
		return true
	}
	if before.Sum != now.Sum {
		d.damaged[dir] = true
	}
	return d.damaged[dir]
}
