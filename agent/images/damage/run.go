package damage

import (
	"context"
	"time"

	"ecs/internal/wait"
)

const (
	// routinePause is the minimum pause between two routine checks of an image for damage.
	routinePause = time.Minute
	// routinePauseFactor makes routine checks rarer for images that are slow to check:
	//
	//	pause = routinePause + routinePauseFactor * duration of the last check
	routinePauseFactor = 200
	// recheckPauseFactor limits how often an image is checked for damage because a task's program has failed. After any
	// check of an image, failures trigger no new check for recheckPauseFactor times as long as that check took. For
	// example, a check that took 1 s is followed by a pause of 20 s.
	recheckPauseFactor = 20
	// freshFor is how long after its download a layer is assumed to be intact. If a layer's first checksum is computed
	// later than that, it may already include damage. A match with that checksum then does not prove the layer intact.
	freshFor = 5 * time.Minute
)

// recentLayer is the cached size and checksum of a layer. Until it expires, routine checks for damage use it instead of
// measuring the layer again.
type recentLayer struct {
	Layer
	expires time.Time
}

// check is one requested check of an image for damage.
type check struct {
	// urgent is true if the check was requested because a program or the start of a container has failed. Such a check
	// must not use the checksums cached in Detector.recent, because they may be older than the damage.
	urgent bool
	// done is closed when the check has ended, or if the Detector forgets the image before the check begins.
	done chan struct{}
	// aborted is true if the checksum of a layer could not be computed, for example for lack of file descriptors. The
	// image may then have damage that the check has missed. Read this field only after done is closed.
	aborted bool
}

// requestLocked asks Run to check an image for damage.
func (d *Detector) requestLocked(image *imageRecord) *check {
	if image.pending == nil {
		image.pending = &check{done: make(chan struct{})}
		image.routineDue = time.Now().Add(routinePause)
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
			first, err := d.checkImage(ctx, image, c.urgent)
			c.aborted = err != nil
			close(c.done)
			if first && time.Now().After(nextWrite) {
				began := time.Now()
				d.file.Write(&d.mu, d.images)
				// Save the checksums less often if saving is slow, as it is with thousands of images.
				nextWrite = time.Now().Add(routinePauseFactor * time.Since(began))
			}
		}
	}
}

// takeRequests returns the pending check of each image that has one, and clears imageRecord.pending. The caller must
// close each check's done channel.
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

// checkImage computes the checksum of each layer of an image. It marks a layer as damaged if the checksum differs from
// the one that was first recorded for that layer. It reports whether this was the image's first check. If a checksum
// cannot be computed, checkImage returns an error, but still marks the damage that it has found so far.
func (d *Detector) checkImage(ctx context.Context, image *imageRecord, urgent bool) (first bool, err error) {
	began := time.Now()
	layers, err := d.measureLayers(ctx, image, urgent)

	d.mu.Lock()
	defer d.mu.Unlock()
	for i, now := range layers {
		baseline := d.baselineLocked(now.Dir)
		if baseline == nil {
			continue
		}
		layers[i] = *baseline
		if baseline.Sum != now.Sum && !d.damaged[now.Dir] {
			d.damaged[now.Dir] = true
			d.log.Warn("a layer of an image is damaged, so the image will be fetched again",
				"dir", now.Dir, "files", now.Inodes, "before", baseline.Inodes)
		}
	}
	if err != nil {
		return false, err
	}
	first = image.Layers == nil
	image.Layers = layers
	image.routineDue = nextRoutineDue(began)
	image.recheckDue = time.Now().Add(recheckPauseFactor * time.Since(began))
	return first, nil
}

// measureLayers returns the current sizes and checksums of an image's layers. After an error, it returns those of the
// layers that it has measured so far.
func (d *Detector) measureLayers(ctx context.Context, image *imageRecord, urgent bool) ([]Layer, error) {
	began := time.Now()
	var layers []Layer
	for _, dir := range image.dirs {
		recent, ok := d.recent.Get(dir)
		if ok && !urgent && began.Before(recent.expires) {
			layers = append(layers, recent.Layer)
			continue
		}
		walkBegan := time.Now()
		l, ctime, err := measureLayer(ctx, dir)
		if err != nil {
			return layers, err
		}
		cameWithImage := ctime.After(image.Began.Add(-time.Second))
		l.SummedAfterDownload = cameWithImage && began.Sub(image.Ended) < freshFor
		layers = append(layers, l)
		d.recent.Add(dir, recentLayer{l, nextRoutineDue(walkBegan)})
	}
	return layers, nil
}

// nextRoutineDue returns the time of the next routine check for damage. The longer the last check took, the longer the
// pause. Call it right after a check, with the time at which that check began.
func nextRoutineDue(began time.Time) time.Time {
	return time.Now().Add(routinePause + routinePauseFactor*time.Since(began))
}
