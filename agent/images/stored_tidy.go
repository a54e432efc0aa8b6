package images

import (
	"context"
	"strings"

	"ecs/internal/task"
)

// adoptTags finds the images that an earlier agent process loaded into Docker but did not record in s.loaded. It
// records them as incomplete, so that removeObsolete removes them. It returns false if Docker could not list its
// images.
func (s *storedImages) adoptTags(ctx context.Context) (ok bool) {
	tags, err := s.cfg.Store.List(ctx)
	for _, tag := range tags {
		if key, ours := strings.CutPrefix(tag, s.tag("")); ours {
			s.loaded.adopt(task.ImageKey(key))
		}
	}
	return err == nil
}

// removeObsolete removes images from this node once they are gone from the cluster's object store.
func (s *storedImages) removeObsolete(ctx context.Context, c *collector) {
	if s.cfg.Stored.Blobs == nil {
		return
	}
	s.listed = s.listed || s.adoptTags(ctx)
	gone, ok := s.cfg.goneBlobs(ctx, s.loaded.blobs())
	if !ok {
		return
	}
	c.alone(ctx, func() {
		for _, key := range s.loaded.obsolete(gone) {
			c.remove(ctx, cached{set: engineImageSet{s, c}, name: s.tag(key)}, "the cluster no longer has it, or its load has failed")
		}
	})
}

// list implements imageSet.
func (s *storedImages) list(running map[string][]string) []cached {
	all := s.loaded.list(running)
	for i := range all {
		all[i].name = s.tag(task.ImageKey(all[i].name))
	}
	return all
}

func (s *storedImages) forget(name string) {
	s.loaded.forget(task.ImageKey(strings.TrimPrefix(name, s.tag(""))))
}

// goneBlobs takes ids of images and layers, and returns those that are no longer in the cluster's object store. ok is
// false if ids is empty or if the request to the cluster has failed.
func (c *Config) goneBlobs(ctx context.Context, ids []string) (gone map[string]bool, ok bool) {
	if len(ids) == 0 {
		return nil, false
	}
	gone = make(map[string]bool)
	for _, id := range ids {
		gone[id] = true
	}
	existing, err := c.Stored.Blobs.Existing(ctx, ids)
	if err != nil {
		c.Log.Debug("can't find out which stored images the cluster still has", "err", err)
		return nil, false
	}
	for _, id := range existing {
		delete(gone, id)
	}
	return gone, true
}
