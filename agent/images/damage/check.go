package damage

import (
	"context"
	"slices"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/wait"
)

// maxExamined limits the number of start failures that are remembered for an image.
const maxExamined = 64

// Condition is what a Detector knows about the files of an image.
type Condition int

// These are the conditions of an image.
const (
	Unknown Condition = iota
	Intact
	Damaged
)

// ObserveStart tells the Detector that a container of the image with the given id has started or has failed to start.
// If a measurement of the image is due, it runs in the background. c may be nil.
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
		// Somebody else has fetched the image again, so the old measurements no longer apply.
		image = &imageRecord{Name: image.Name, Digest: image.Digest, dirs: dirs}
		d.images[id] = image
	}
	if image.dirs != nil && time.Now().After(image.due) {
		d.requestLocked(image)
	}
}

// Examine returns the condition of an image after the start of a container has failed. failure is the text of the
// error. Examine waits for a new measurement, unless the image is known to be damaged or was already measured for the
// same failure. It returns Unknown if ctx ends first.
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
		image.urgent = true
		done := d.requestLocked(image)
		d.mu.Unlock()
		err := wait.Signal(ctx, done)
		d.mu.Lock()
		if err != nil || d.images[id] != image {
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

// Recheck requests a measurement of the image of a failed program, unless the image has just been measured. The
// returned function waits for the measurement and reports whether the image is damaged. That function returns false if
// its context ends first.
func (d *Detector) Recheck(id string) (damaged func(context.Context) bool) {
	if d == nil {
		return func(context.Context) bool { return false }
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	var done <-chan struct{}
	image := d.images[id]
	if image != nil && image.dirs != nil && time.Now().After(image.dueAfterFailure) {
		image.urgent = true
		done = d.requestLocked(image)
	}
	return func(ctx context.Context) bool {
		if done != nil && wait.Signal(ctx, done) != nil {
			return false
		}
		return len(d.DamagedWith(id)) > 0
	}
}

// HasChanged measures the layer in dir now, and reports whether the layer is damaged.
func (d *Detector) HasChanged(ctx context.Context, dir string) bool {
	now, _, err := measureLayer(ctx, dir)
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.layerLocked(dir)
	if err == nil && before != nil && before.Sum != now.Sum {
		d.damaged[dir] = true
	}
	return d.damaged[dir]
}
