package damage

import (
	"context"
	"time"

	"ecs/internal/wait"
)

const (
	// recheckAfter is the minimum pause between two routine checks of an image for damage.
	recheckAfter = time.Minute
	// recheckFactor makes routine checks for damage rarer for images that are slow to check. The pause after a check is
	// recheckAfter plus recheckFactor times that check's duration.
	recheckFactor = 200
	// When a program fails, its image gets an extra check for damage. failureFactor limits how often: the time since
	// the last check must be at least failureFactor times that check's duration.
	failureFactor = 20
	// freshFor is how long after its download a layer is assumed to be intact. Later checks compare the layer with its
	// first checksum. A match proves the layer intact only if that checksum was computed within freshFor, because a
	// later one may already include damage.
	freshFor = 5 * time.Minute
)

// recentLayer caches the result of measuring an image layer: its size and its checksum. Until the time in the field
// due, routine checks for damage use this result instead of measuring the layer again.
type recentLayer struct {
	Layer
	due time.Time
}

// check is one requested check of an image for damage.
type check struct {
	// urgent is true if the check was requested because a program or the start of a container has failed. Such a check
	// must not use the checksums cached in Detector.recent, because they may be older than the damage.
	urgent bool
	// done is closed when the check has ended, or if the Detector forgets the image before the check begins.
	done chan struct{}
	// aborted is true if a layer could not be measured, for example for lack of file descriptors. The check then does
	// not show that the image is intact. The field may be read after done is closed.
	aborted bool
}

// requestLocked asks Run to check an image for damage.
func (d *Detector) requestLocked(image *imageRecord) *check {
	if image.pending == nil {
		image.pending = &check{done: make(chan struct{})}
		image.due = time.Now().Add(recheckAfter)
		wait.Notify(d.wake)
	}
	return image.pending
}

// requestUrgentLocked is like requestLocked, but the check measures every layer anew.
func (d *Detector) requestUrgentLocked(image *imageRecord) *check {
	c := d.requestLocked(image)
	c.urgent = true
	return c
}

// Run checks images for damage as requests arrive, one image at a time, until ctx ends.
func (d *Detector) Run(ctx context.Context) {
	defer d.file.Write(&d.mu, d.images)
	var nextWrite time.Time
	for wait.Signal(ctx, d.wake) == nil {
		for image, c := range d.takeRequests() {
			first, err := d.measure(ctx, image, c.urgent)
			c.aborted = err != nil
			close(c.done)
			if first && time.Now().After(nextWrite) {
				began := time.Now()
				d.file.Write(&d.mu, d.images)
				// Save the checksums less often if saving is slow, as it is with thousands of images.
				nextWrite = time.Now().Add(recheckFactor * time.Since(began))
			}
		}
	}
}

// takeRequests returns the images that wait to be checked for damage, and clears their requests. The caller must close
// the channel done of each check.
func (d *Detector) takeRequests() map[*imageRecord]*check {
	d.mu.Lock()
	defer d.mu.Unlock()
	requests := make(map[*imageRecord]*check)
	for _, image := range d.images {
		if image.pending != nil {
			requests[image] = image.pending
			image.pending = nil
		}
	}
	return requests
}

// measure checks an image for damage. For each layer, it computes a checksum of the files' metadata, and marks the
// layer as damaged if that differs from the layer's first checksum. It reports whether this was the image's first
// check. If a layer cannot be measured, it returns an error, but still marks the damage that it has found until then.
func (d *Detector) measure(ctx context.Context, image *imageRecord, urgent bool) (first bool, err error) {
	began := time.Now()
	layers, err := d.measureLayers(ctx, image, urgent)

	d.mu.Lock()
	defer d.mu.Unlock()
	for i, now := range layers {
		before := d.layerLocked(now.Dir)
		if before == nil {
			continue
		}
		layers[i] = *before
		if before.Sum != now.Sum && !d.damaged[now.Dir] {
			d.damaged[now.Dir] = true
			d.log.Warn("a layer of an image is damaged, so the image will be fetched again",
				"dir", now.Dir, "files", now.Inodes, "before", before.Inodes)
		}
	}
	if err != nil {
		return false, err
	}
	first = image.Layers == nil
	image.Layers = layers
	image.due = nextDue(began)
	image.dueAfterFailure = time.Now().Add(failureFactor * time.Since(began))
	return first, nil
}

// measureLayers returns the current sizes and checksums of an image's layers. After an error, it returns those of the
// layers that it has measured until then.
func (d *Detector) measureLayers(ctx context.Context, image *imageRecord, urgent bool) ([]Layer, error) {
	began := time.Now()
	var layers []Layer
	for _, dir := range image.dirs {
		recent, ok := d.recent.Get(dir)
		if ok && !urgent && began.Before(recent.due) {
			layers = append(layers, recent.Layer)
			continue
		}
		walkBegan := time.Now()
		l, changed, err := measureLayer(ctx, dir)
		if err != nil {
			return layers, err
		}
		cameWithImage := changed.After(image.Began.Add(-time.Second))
		l.Fresh = cameWithImage && began.Sub(image.Ended) < freshFor
		layers = append(layers, l)
		d.recent.Add(dir, recentLayer{l, nextDue(walkBegan)})
	}
	return layers, nil
}

// nextDue returns when the next routine check for damage is due. began is the start of the check that has just ended.
func nextDue(began time.Time) time.Time {
	return time.Now().Add(recheckAfter + recheckFactor*time.Since(began))
}
