package images

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/proto/api"
)

const (
	// defaultStoredCache limits the unused stored images on the engine, in bytes, unless Config.CacheBytes is set. The limit is
	// always on, because every push and commit makes another image, and a removed one can be fetched again.
	defaultStoredCache = api.MaxImageBytes
	// tidyEvery is how often an agent with stored images asks whether the cluster still has them.
	tidyEvery = 30 * time.Second
)

// tidy removes the images that the cluster no longer has, and those beyond the limit, until ctx ends.
func (s *storedImages) tidy(ctx context.Context) {
	if s.cfg.Stored.Blobs == nil {
		return
	}
	defer s.loaded.save()
	for listed := false; wait.Sleep(ctx, tidyEvery) == nil; {
		listed = listed || s.adoptTags(ctx)
		s.removeObsolete(ctx)
		s.trim(ctx, 0)
	}
}

// adoptTags adds the images to the inventory that an earlier process has not recorded, so that they are removed.
func (s *storedImages) adoptTags(ctx context.Context) (ok bool) {
	tags, err := s.cfg.Store.List(ctx)
	for _, tag := range tags {
		if key, ours := strings.CutPrefix(tag, s.tag("")); ours {
			s.loaded.adopt(task.ImageKey(key))
		}
	}
	return err == nil
}

func (s *storedImages) removeObsolete(ctx context.Context) {
	asked := s.loaded.blobs()
	if len(asked) == 0 {
		return
	}
	existing, err := s.cfg.Stored.Blobs.Existing(ctx, asked)
	if err != nil {
		s.cfg.Log.Debug("can't find out which stored images the cluster still has", "err", err)
		return
	}
	for _, key := range s.loaded.obsolete(asked, existing) {
		s.remove(ctx, key, "the cluster no longer has it, or its load has failed")
	}
}

// reserve makes room on the disk for a load, and adds its bytes to arriving. It waits for other loads instead of failing
// because of them, since what they have written already counts twice.
func (s *storedImages) reserve(ctx context.Context, needed int64) error {
	for {
		s.trim(ctx, needed)
		others, spare := s.arriving.Load(), max(s.cfg.Stored.SpareDisk(), 0)
		switch {
		case others+needed <= spare:
			if s.arriving.CompareAndSwap(others, others+needed) {
				return nil
			}
		case needed > spare+others: // the end of the other loads cannot free more than they have reserved
			return fmt.Errorf("it needs %d MiB on the node's disk, which has too little free space", needed>>20+1)
		case wait.Sleep(ctx, time.Second) != nil:
			return ctx.Err()
		}
	}
}

// trim removes images until those that are not in use are within the limit, and the disk has room for more bytes.
func (s *storedImages) trim(ctx context.Context, more int64) {
	s.loaded.keep(s.cfg.Stored.Running())
	tried := make(map[task.ImageKey]bool)
	key, idle := s.loaded.nextToRemove(tried)
	if more > max(s.cfg.Stored.SpareDisk(), 0)+2*idle { // the containerd store also frees the compressed layers
		more = 0 // an image that cannot fit must not displace all others
	}
	for ; key != "" && ctx.Err() == nil; key, idle = s.loaded.nextToRemove(tried) {
		if idle <= cmp.Or(s.cfg.CacheBytes, defaultStoredCache) && more <= s.cfg.Stored.SpareDisk() {
			return
		}
		tried[key] = true
		s.remove(ctx, key, "the cache or the disk is full")
	}
}

// remove removes an image from the engine, unless a container uses it.
func (s *storedImages) remove(ctx context.Context, key task.ImageKey, why string) {
	switch err := s.cfg.Store.Remove(ctx, s.tag(key)); {
	case err == nil, errors.Is(err, runtime.ErrNoImage):
		s.cfg.Log.Info("stored image removed", "why", why)
		s.loaded.forget(key)
	case !errors.Is(err, runtime.ErrImageInUse) && ctx.Err() == nil:
		s.cfg.Log.Warn("a stored image can't be removed", "err", err)
	}
}
