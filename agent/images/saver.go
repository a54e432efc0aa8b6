package images

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"slices"

	"ecs/agent/runtime"
)

// Saver wraps the argument files, a runtime.Saver that saves a container as a new image. id identifies the base image,
// from which the container was started. The wrapper does two more things:
//
//   - It remembers the base image for the owner. When the owner runs the new image on this node, the node can then
//     reuse the base image's layers instead of downloading them.
//   - If a layer of the base image is damaged on disk, it keeps the damaged files from being saved under the digest of
//     the intact layer.
//
// If i is nil, Saver returns files unchanged.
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
