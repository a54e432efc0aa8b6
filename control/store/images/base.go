package images

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

// If a task's image has flattenAt or more layers, a commit merges them into one layer. So an image stays below api.MaxImageLayers after any
// number of commits.
const flattenAt = 64

// baseImage is the image of a running task whose files are being stored.
type baseImage struct {
	images *Service
	agents Agents
	task   *task.Task
	about  *ecsv1.SavedBase
}

// layersBelow returns the digests of stored layers that hold the image, and on which the layer top can lie. It stores those
// that the owner lacks.
func (b baseImage) layersBelow(ctx context.Context, top string) ([]string, error) {
	if b.about.GetIncluded() {
		return nil, nil
	}
	// The flattened layer's real digest is unknown until it is fetched, so its key is derived from the base's id and platform.
	flat := digestOf([]byte("all files of " + b.about.GetId() + " for " + b.about.GetPlatform()))
	all, owner := b.images.state.Snapshot().Images(), b.task.Owner
	switch own, layers := all.Blob(owner, b.task.Spec.Stored.Digest), b.about.GetLayers(); {
	case own != nil && b.fit(own.Layers, top):
		if missing, err := b.images.blobs.missing(ctx, owner, own.Layers); len(missing) == 0 {
			return slices.Clone(own.Layers), err
		}
	case own == nil && len(layers) > 0 && b.fit(layers, top) && all.Blob(owner, flat) == nil:
		err := b.storeLayers(ctx, layers)
		if err == nil && b.fit(layers, top) {
			return slices.Clone(layers), nil
		}
		if err != nil && !errors.Is(err, &task.Error{Code: task.CodeCannotCommit}) && !errors.Is(err, &task.Error{Code: task.CodeTooLarge}) {
			return nil, err
		}
		for _, digest := range layers {
			b.images.DropUnused(ctx, owner, digest)
		}
	}
	return []string{flat}, b.storeFlattened(ctx, flat)
}

// fit reports whether the layer top can be added to others within the limits on layer count and image size, as far as their
// sizes are known. Replaced and deleted files count as long as their layers are kept, so flattening helps with the size limit too.
func (b baseImage) fit(layers []string, top string) bool {
	all, unpacked := b.images.state.Snapshot().Images(), int64(0)
	for _, digest := range append(slices.Clip(layers), top) {
		if l := all.Blob(b.task.Owner, digest); l != nil {
			unpacked += l.Unpacked
		}
	}
	return len(layers) < flattenAt && unpacked <= api.MaxImageBytes
}

// storeLayers stores those layers of the image that the owner lacks. The agent has packed and measured them itself.
func (b baseImage) storeLayers(ctx context.Context, layers []string) error {
	missing, err := b.images.blobs.missing(ctx, b.task.Owner, layers)
	for _, digest := range missing {
		if err != nil {
			break
		}
		err = b.once(ctx, digest, func() (string, error) {
			return b.images.blobs.put(ctx, b.task.Owner, func(to io.Writer) (state.Blob, error) {
				stored := sha256.New()
				l, err := b.agents.Layer(ctx, b.task, digest, io.MultiWriter(to, stored))
				return state.Blob{Digest: digest, Unpacked: l.GetUnpacked(), TarBytes: l.GetTarBytes(),
					DiffID: l.GetDiffId(), StoredDigest: fmt.Sprintf("sha256:%x", stored.Sum(nil))}, err
			})
		})
	}
	return err
}

// storeFlattened stores all files of the image as one layer. That is also the only way with agents of earlier releases.
func (b baseImage) storeFlattened(ctx context.Context, digest string) error {
	return b.once(ctx, digest, func() (string, error) {
		files, err := b.agents.Base(ctx, b.task)
		if err != nil {
			return "", err
		}
		return b.images.blobs.putLayer(ctx, b.task.Owner, files, func(string) (string, error) { return digest, nil })
	})
}

// once calls put unless the owner has a layer. When a machine leaves, many sandboxes of one image are saved at the same time, and
// only the first has to send it.
func (b baseImage) once(ctx context.Context, digest string, put func() (string, error)) error {
	release, err := b.images.bases.Await(ctx, b.task.Owner+" "+digest)
	if err != nil {
		return ctx.Err()
	}
	defer release()
	missing, err := b.images.blobs.missing(ctx, b.task.Owner, []string{digest})
	if len(missing) > 0 {
		_, err = put()
	}
	return err
}
