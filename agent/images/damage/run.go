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
	// recheckPauseFactor limits how often failed programs cause an extra check of their image
	// (Detector.CheckAfterFailedProgram):
	//
	//	pause = recheckPauseFactor * duration of the last check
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
	// aborted is true if a layer could not be measured, for example for lack of file descriptors. The check then does
	// not show that the image is intact. The field may be read after done is closed.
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

// checkImage measures an image's layers, and marks each layer as damaged whose checksum differs from its baseline. It
// reports whether this was the image's first check. If a layer cannot be measured, checkImage returns an error, but
// still marks the damage that it has found so far.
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

// nextRoutineDue returns when the next routine check is due. began is the start of the check that has just ended.
func nextRoutineDue(began time.Time) time.Time {
	return time.Now().Add(routinePause + routinePauseFactor*time.Since(began))
}
