package loopback

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"ecs/cmd/ecsctl/images/archive"
)

// pushCost is roughly how many times slower a push reads the classic store than docker save does. A push compresses
// each layer on one core, and works on up to four unwanted layers meanwhile.
const pushCost = 8

var errSaveIsFaster = errors.New("so much of the image is wanted that docker save is faster")

// topLayers reads the wanted layers. The engine can skip only layers that it has pulled or pushed before, and it does
// not say which layer an upload is. But it begins with the top layers, which are those that an edit changes, so the
// push can end early.
func (s *source) topLayers(ctx context.Context) ([]archive.Layer, error) {
	got, top := newCollection(s.Layers), downTo(s.image.RootFS.Layers, s.Layers)
	err := s.pushTo(ctx, receiver{
		observe: limitSize(top, s.image.Size/pushCost),
		blob: func(body io.Reader) error {
			layer, err := s.Into.Add(body)
			switch {
			case err != nil:
				return err
			case !slices.Contains(top, layer.Digest):
				return errHold // the engine would go on with the next layer below
			}
			return got.add(layer)
		}})
	return got.all(), err
}

// downTo returns the fewest layers from the top of an image that include the wanted ones.
func downTo(all, wanted []string) []string {
	for len(all) > 0 && (!slices.Contains(wanted, all[0]) || slices.Contains(all[1:], all[0])) {
		all = all[1:]
	}
	return all
}

// limitSize returns an observer that ends a push if some layers together have more than limit bytes.
// The engine reports the size of a layer when it begins to send it.
func limitSize(layers []string, limit int64) func(event) error {
	uncounted := slices.Clone(layers)
	return func(e event) error {
		meant := func(digest string) bool { return strings.HasPrefix(digest, "sha256:"+e.ID) }
		if e.ProgressDetail.Total > 0 && slices.ContainsFunc(uncounted, meant) {
			uncounted, limit = slices.DeleteFunc(uncounted, meant), limit-e.ProgressDetail.Total
		}
		if limit < 0 {
			return errSaveIsFaster
		}
		return nil
	}
}

// collection gathers the wanted layers from concurrent uploads.
type collection struct {
	mu     sync.Mutex
	layers map[string]archive.Layer // by digest; omitted until they arrive
}

func newCollection(wanted []string) *collection {
	c := &collection{layers: map[string]archive.Layer{}}
	for _, digest := range wanted {
		c.layers[digest] = archive.Layer{}
	}
	return c
}

// add keeps a layer if it is wanted. It returns errDone once all have arrived.
func (c *collection) add(layer archive.Layer) error {
	c.mu.Lock()
	if _, wanted := c.layers[layer.Digest]; wanted {
		c.layers[layer.Digest] = layer
	}
	c.mu.Unlock()
	if slices.ContainsFunc(c.all(), archive.Layer.Omitted) {
		return nil
	}
	return errDone
}

func (c *collection) all() []archive.Layer {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Values(c.layers))
}
