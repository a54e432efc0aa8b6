package images

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"slices"

	"ecs/agent/runtime"
)

// Saver returns a wrapper around a runtime.Saver, which saves a container as a new image. The parameter id identifies
// the base image, from which the container was started. The wrapper adds two things:
//
//   - It records that the owner has used the base image. When the owner runs the new image on this node, the
//     node can then reuse the base image's layers instead of downloading them.
//   - It checks whether the base image's layers are damaged on disk. Without this check, a damaged layer could
//     be saved under the digest that identifies the intact layer.
//
// On a nil *Images, Saver returns the given runtime.Saver without a wrapper.
func (i *Images) Saver(files runtime.Saver, owner, id string) runtime.Saver {
	if i == nil {
		return files
	}
	return saver{files, i, owner, id}
}

type saver struct {
	runtime.Saver
	images    *Images
	owner, id string
}

// Origin implements runtime.Saver.
func (s saver) Origin(ctx context.Context) (runtime.Origin, error) {
	origin, err := s.Saver.Origin(ctx)
	if len(s.images.damage.DamagedNames(s.id)) > 0 {
		origin.ID, origin.Layers = rand.Text(), nil
	}
	if err == nil {
		s.images.cfg.Direct.Layers().Bases.Remember(s.owner, origin)
	}
	return origin, err
}

// WriteLayer implements runtime.Saver.
func (s saver) WriteLayer(ctx context.Context, layers []runtime.Layer, count int, to io.Writer) (
	runtime.LayerSize, error) {
	onDisk, err := s.Saver.WriteLayer(ctx, layers, count, to)
	hasChanged := func(l runtime.Layer) bool { return s.images.damage.HasChanged(ctx, l.Dir) }
	if err == nil && slices.ContainsFunc(layers[len(layers)-count:], hasChanged) {
		return onDisk, fmt.Errorf("%w: its image may be damaged on its node: try again", runtime.ErrSaveLater)
	}
	return onDisk, err
}
