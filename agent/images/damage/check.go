package damage

import (
	"context"
	"slices"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/wait"
)

// maxCheckedFailures limits how many error messages are remembered for each image. A failed container start causes a
// check of the image for damage. Its error message is remembered so that the same error does not cause another check.
const maxCheckedFailures = 64

// retryPause is the pause before CheckAfterFailedProgram repeats a check that was aborted.
const retryPause = 500 * time.Millisecond

// Condition is what a Detector knows about the files of an image.
type Condition int

// These are the conditions of an image.
const (
	Unknown Condition = iota
	Intact
	Damaged
)

// ObserveStart tells the Detector that the container c has started or has failed to start. id identifies the
// container's image. Unless c is nil, the Detector asks c which directories hold the image's layers. If a routine check
// of the image is due, ObserveStart requests the check and does not wait for it.
func (d *Detector) ObserveStart(ctx context.Context, id string, c runtime.Container, failed bool) {
	if d == nil {
		return
	}
	d.mu.Lock()
	image := d.images[id]
	needsDirs := image != nil && (image.dirs == nil || failed || time.Now().After(image.routineDue))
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
	if image.dirs != nil && time.Now().After(image.routineDue) {
		d.requestLocked(image)
	}
}

// CheckAfterFailedStart checks an image's layers after a container has failed to start, and returns Intact, Damaged or
// Unknown. The parameter `failure` is the error message of the failed start.
//
// The call waits for the check. It returns Unknown if ctx ends first or the check is aborted, for example for lack of
// file descriptors. No new check is made if the image is known to be damaged, or was already checked completely after a
// start that failed with the same message.
func (d *Detector) CheckAfterFailedStart(ctx context.Context, id, failure string) Condition {
	if d == nil {
		return Unknown
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	image := d.images[id]
	if image == nil || image.dirs == nil {
		return Unknown
	}
	if !slices.Contains(image.checkedFailures, failure) && !d.damagedLocked(image) {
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
		excess := max(0, len(image.checkedFailures)+1-maxCheckedFailures)
		image.checkedFailures = append(image.checkedFailures[excess:], failure)
	}
	switch {
	case d.damagedLocked(image):
		return Damaged
	case image.Layers == nil || slices.ContainsFunc(image.Layers, func(l Layer) bool { return !l.SummedAfterDownload }):
		return Unknown
	}
	return Intact
}

// CheckAfterFailedProgram requests a check of an image for damage. Call it after a task's program has failed. It
// requests no new check if the image has just been checked.
//
// The returned function waits for the check and reports whether the image is damaged. If the check cannot read a layer,
// for example for lack of file descriptors, the returned function retries the check. It returns false if its context
// ends during the wait.
func (d *Detector) CheckAfterFailedProgram(id string) (damaged func(context.Context) bool) {
	if d == nil {
		return func(context.Context) bool { return false }
	}
	c := d.requestRecheck(id)
	return func(ctx context.Context) bool {
		for c != nil {
			if wait.Signal(ctx, c.done) != nil {
				return false
			}
			// Repeating the check is useless if the image has no earlier checksums to compare with.
			worthRepeating := c.aborted && d.DamagedNames(id) == nil && d.Layers(id) != nil
			if !worthRepeating {
				break
			}
			if wait.Sleep(ctx, retryPause) != nil {
				return false
			}
			c = d.requestRecheck(id)
		}
		return len(d.DamagedNames(id)) > 0
	}
}

// requestRecheck requests an urgent check of an image. It returns nil if the image's layers are not known, or have just
// been checked.
func (d *Detector) requestRecheck(id string) *check {
	d.mu.Lock()
	defer d.mu.Unlock()
	image := d.images[id]
	if image == nil || image.dirs == nil || !time.Now().After(image.recheckDue) {
		return nil
	}
	return d.requestUrgentLocked(image)
}

// HasChanged reports whether the layer in dir may be damaged. It computes the layer's checksum now, and compares it
// with the baseline, which is the layer's first checksum. If the layer has a baseline but cannot be measured now,
// HasChanged returns true without marking the layer as damaged.
func (d *Detector) HasChanged(ctx context.Context, dir string) bool {
	now, _, err := measureLayer(ctx, dir)
	d.mu.Lock()
	defer d.mu.Unlock()
	baseline := d.baselineLocked(dir)
	if baseline == nil {
		return d.damaged[dir]
	}
	if err != nil {
		return true
	}
	if baseline.Sum != now.Sum {
		d.damaged[dir] = true
	}
	return d.damaged[dir]
}
