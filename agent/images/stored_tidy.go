package images

import (
	"context"
	"strings"

	"ecs/internal/task"
)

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

// removeObsolete removes the images that the cluster no longer has.
func (s *storedImages) removeObsolete(ctx context.Context, c *collector) {
	if s.cfg.Stored.Blobs == nil {
		return
	}
	s.listed = s.listed || s.adoptTags(ctx)
	asked := s.loaded.blobs()
	if len(asked) == 0 {
		return
	}
	existing, err := s.cfg.Stored.Blobs.Existing(ctx, asked)
	if err != nil {
		s.cfg.Log.Debug("can't find out which stored images the cluster still has", "err", err)
		return
	}
	c.alone(ctx, func() {
		for _, key := range s.loaded.obsolete(asked, existing) {
			c.remove(ctx, cached{shelf: s, name: s.tag(key)}, "the cluster no longer has it, or its load has failed")
		}
	})
}

// list implements shelf.
func (s *storedImages) list(running map[string][]string) []cached {
	all := s.loaded.list(running)
	for i := range all {
		all[i].shelf, all[i].name = s, s.tag(task.ImageKey(all[i].name))
	}
	return all
}

// forget implements shelf.
func (s *storedImages) forget(name string) {
	s.loaded.forget(task.ImageKey(strings.TrimPrefix(name, s.tag(""))))
}
