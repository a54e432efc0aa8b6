package damage

import (
	"context"
	"time"

	"ecs/internal/wait"
)

const (
	// recheckAfter is the minimum pause between two routine checks of an image for damage.
	recheckAfter = time.Minute
	// recheckFactor makes routine checks rarer for images that are slow to check. The duration of the last check is
	// multiplied by recheckFactor and added to recheckAfter.
	recheckFactor = 200
	// failureFactor limits how often failing programs can cause their image to be checked. The pause between two such
	// checks is at least failureFactor times the duration of the last check.
	failureFactor = 20
	// freshFor is how long after its download a layer is assumed to be intact.
	freshFor = 5 * time.Minute
)

// recentLayer is the last measurement of a directory, together with the time at which the next measurement is due.
type recentLayer struct {
	Layer
	due time.Time
}

// requestLocked asks Run to measure an image. The returned channel is closed when the measurement has ended, or when
// the image is forgotten before the measurement begins.
func (d *Detector) requestLocked(image *imageRecord) (done <-chan struct{}) {
	if image.pending == nil {
		image.pending = make(chan struct{})
		image.due = time.Now().Add(recheckAfter)
		wait.Notify(d.wake)
	}
	return image.pending
}

// Run measures images on demand, one at a time, until ctx ends.
func (d *Detector) Run(ctx context.Context) {
	defer d.file.Write(&d.mu, d.images)
	var nextWrite time.Time
	for wait.Signal(ctx, d.wake) == nil {
		for image, done := range d.takeRequests() {
			first := d.measure(ctx, image)
			close(done)
			if first && time.Now().After(nextWrite) {
				began := time.Now()
				d.file.Write(&d.mu, d.images)
				// With thousands of images, writing the file is slow. The longer this write took, the later the next
				// write is allowed.
				nextWrite = time.Now().Add(recheckFactor * time.Since(began))
			}
		}
	}
}

// takeRequests returns the images that wait to be measured, and clears their requests. Each image maps to a channel,
// which the caller must close after measuring the image.
func (d *Detector) takeRequests() map[*imageRecord]chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	requests := make(map[*imageRecord]chan struct{})
	for _, image := range d.images {
		if image.pending != nil {
			requests[image] = image.pending
			image.pending = nil
		}
	}
	return requests
}

// measure measures the layers of an image and compares each layer with its first measurement. It reports whether the
// image was measured for the first time.
func (d *Detector) measure(ctx context.Context, image *imageRecord) (first bool) {
	began := time.Now()
	d.mu.Lock()
	urgent := image.urgent
	image.urgent = false
	d.mu.Unlock()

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
			return false
		}
		cameWithImage := changed.After(image.Began.Add(-time.Second))
		l.Fresh = cameWithImage && began.Sub(image.Ended) < freshFor
		layers = append(layers, l)
		d.recent.Add(dir, recentLayer{l, nextDue(walkBegan)})
	}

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
	first = image.Layers == nil
	image.Layers = layers
	image.due = nextDue(began)
	image.dueAfterFailure = time.Now().Add(failureFactor * time.Since(began))
	return first
}

// nextDue returns when the next routine measurement is due. began is the start of the measurement that has just ended.
func nextDue(began time.Time) time.Time {
	return time.Now().Add(recheckAfter + recheckFactor*time.Since(began))
}
