package pause

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ecs/control/state"
	"ecs/internal/shares"
	"ecs/internal/task"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

const (
	// earlyAfter is the time from a sandbox's placement until its image is stored. A sandbox that runs only one quick
	// command therefore stores nothing.
	earlyAfter = 5 * time.Second
	// earlyFromBytes is the size from which an image is stored early. A first save stores a smaller one quickly.
	earlyFromBytes = 256 << 20
	// earlyEvery is the shortest time between two uploads from one sandbox. The layers are also kept for that long
	// after the last sandbox of the image has ended, so that a series of short sandboxes needs only one upload.
	earlyEvery = 5 * time.Minute
	// earlyAgainAfter replaces earlyEvery once the sandbox of the last upload has ended. Its end may have broken off
	// that upload, or deleted the layers together with its save.
	earlyAgainAfter = 15 * time.Second
	// allEarlyUploads limits the uploads in progress for all owners together.
	allEarlyUploads = 8
)

// StoreImagesEarly stores the large registry images of running sandboxes that have Spec.SaveEvery. A sandbox's first
// save must include its image. If the image is stored already, a first pause freezes the sandbox only briefly, and a
// first move fits into the notice period of a preempted machine.
//
// StoreImagesEarly runs on the leader until ctx ends. Its failures are only logged, because the first save stores what
// is missing. Layers that an earlier leader has left behind are removed by images.Service.Expire.
func (s *Service) StoreImagesEarly(ctx context.Context) error {
	e := &earlyImages{
		snapshot: s.State.Snapshot,
		ready:    s.Committer.Images.Ready,
		describe: s.Agents.Describe,
		store:    s.Committer.StoreBase,
		drop:     s.Committer.Images.DropUnused,
		log:      s.Log,
	}
	return e.run(ctx)
}

// earlyImages decides when the images of running sandboxes are stored, and when they are removed again.
type earlyImages struct {
	snapshot func() *state.Snapshot
	ready    func() error
	describe func(context.Context, *task.Task) (*ecsv1.SavedBase, error)
	store    func(context.Context, *task.Task, *ecsv1.SavedBase) (layers []string, err error)
	drop     func(ctx context.Context, owner, digest string)
	log      *slog.Logger

	all *shares.Pool
	// owners gives each owner one upload at a time, so that two uploads do not count on the same free quota.
	owners *shares.Turns
}

// ownedImage names an image of one owner, because owners do not share stored layers.
type ownedImage struct{ owner, image string }

// earlyImage is what the leader knows about an image that sandboxes without a save have used within earlyEvery.
type earlyImage struct {
	usedAt, triedAt time.Time
	triedFrom       task.AttemptID
	// uploading is true while a goroutine stores the image. Only that goroutine may then use the fields below.
	uploading atomic.Bool
	small     bool
	layers    []string // layers holds the digests that may have been stored.
}

func (e *earlyImages) run(ctx context.Context) error {
	e.all = shares.NewPool(allEarlyUploads)
	e.owners = shares.NewTurns(1)
	var working sync.WaitGroup
	defer working.Wait()
	known := make(map[ownedImage]*earlyImage)
	for wait.Sleep(ctx, time.Second) == nil {
		sn := e.snapshot()
		for name, id := range unsavedImages(sn) {
			if known[name] == nil {
				known[name] = new(earlyImage)
			}
			image := known[name]
			image.usedAt = time.Now()
			if !image.isDue(sn, name.owner) || e.ready() != nil {
				continue
			}
			image.triedAt = time.Now()
			image.triedFrom = id
			image.uploading.Store(true)
			working.Go(func() {
				defer image.uploading.Store(false)
				err := e.upload(ctx, name.owner, id, image)
				if err != nil && ctx.Err() == nil {
					e.log.Info("the image of a sandbox could not be stored early", "task", id.Task, "err", err)
				}
			})
		}
		for name, image := range known {
			if image.uploading.Load() || time.Since(image.usedAt) < earlyEvery {
				continue
			}
			delete(known, name)
			for _, digest := range image.layers {
				e.drop(ctx, name.owner, digest)
			}
		}
	}
	return ctx.Err()
}

// unsavedImages returns the registry images of the sandboxes that wait for their first periodic save. For each image,
// it returns one attempt from which the image can be read.
func unsavedImages(sn *state.Snapshot) map[ownedImage]task.AttemptID {
	found := make(map[ownedImage]task.AttemptID)
	for t := range sn.Live() {
		if t.Spec.SaveEvery == 0 || t.Saved != nil || t.Spec.Stored.Digest != "" {
			continue
		}
		id := t.Live().AttemptID(t.ID)
		if savable(sn, id) != nil && time.Since(t.Live().PlacedAt) >= earlyAfter {
			found[ownedImage{t.Owner, t.Spec.Image}] = id
		}
	}
	return found
}

// isDue reports whether an upload of the image should begin now.
func (i *earlyImage) isDue(sn *state.Snapshot, owner string) bool {
	interval := earlyEvery
	if savable(sn, i.triedFrom) == nil {
		interval = earlyAgainAfter
	}
	if i.uploading.Load() || i.small || time.Since(i.triedAt) < interval {
		return false
	}
	isMissing := func(digest string) bool { return sn.Images().Blob(owner, digest) == nil }
	return len(i.layers) == 0 || slices.ContainsFunc(i.layers, isMissing)
}

// upload stores the image of an attempt, unless the image is small or would take too much of the owner's quota.
func (e *earlyImages) upload(ctx context.Context, owner string, id task.AttemptID, image *earlyImage) error {
	leave, err := e.owners.Await(ctx, owner)
	if err != nil {
		return err
	}
	defer leave()
	if err := e.all.Await(ctx, owner, 1); err != nil {
		return err
	}
	defer e.all.Release(owner, 1)
	t := savable(e.snapshot(), id)
	if t == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, saveWithin)
	defer cancel()
	base, err := e.describe(ctx, t)
	if err != nil {
		return err
	}
	image.small = base.GetBytes() < earlyFromBytes
	if image.small || !fitsHalfTheQuota(e.snapshot(), owner, base.GetBytes()) {
		return nil
	}
	layers, err := e.store(ctx, t, base)
	if err != nil {
		layers = base.GetLayers()
	}
	image.layers = layers
	return err
}

// fitsHalfTheQuota reports whether an owner can store further bytes, and still has half of its quota free. Nobody has
// asked for an early upload, so it must leave room even for periodic saves, which stop at three quarters.
func fitsHalfTheQuota(sn *state.Snapshot, owner string, bytes int64) bool {
	quota := sn.CeilingsOf(owner)
	return quota == nil || quota.Stored <= 0 || sn.StoredBy(owner)+bytes <= quota.Stored/2
}
