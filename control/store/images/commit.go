package images

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

// If a task's image has flattenAt or more layers, a commit merges them into one layer. So an image stays below api.MaxImageLayers after any
// number of commits.
const flattenAt = 64

// commitTries is how many times Retry calls its callback at most.
const commitTries = 3

// Agents fetches files from the live attempts of tasks; see relay.Saves. Each reader has a layer that is compressed
// with gzip, and is released when its ctx ends.
type Agents interface {
	Changes(ctx context.Context, t *task.Task) (*ecsv1.SavedBase, io.Reader, error)
	Base(ctx context.Context, t *task.Task) (io.Reader, error)
}

// Committer makes images from the files of running tasks. It is safe for concurrent use.
type Committer struct {
	Images *Service
	Agents Agents
}

// Retry calls save, and calls it again if a blob that the new image needs was deleted together with another image in the meantime.
func Retry(save func() error) (err error) {
	for range commitTries {
		if err = save(); !errors.Is(err, state.ErrLayersMissing) {
			break
		}
	}
	return err
}

// Save fetches the changes of a running task, and calls Store.
func (c *Committer) Save(ctx context.Context, t *task.Task) (task.StoredImage, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	base, changes, err := c.Agents.Changes(ctx, t)
	if err != nil {
		return task.StoredImage{}, err
	}
	return c.Store(ctx, t, base, changes)
}

// Store stores the files of a running task as an image of its owner. The image expires unless it is given a name or a task uses it. It does
// not depend on the registry or the node that supplied the task's base image. Service.Ready must have been called.
func (c *Committer) Store(ctx context.Context, t *task.Task, base *ecsv1.SavedBase, changes io.Reader) (stored task.StoredImage, err error) {
	image, err := configFor(t, base)
	if err != nil {
		return stored, err
	}
	top, err := c.Images.blobs.putLayer(ctx, t.Owner, changes, func(digest string) (string, error) { return digest, nil })
	if err != nil {
		return stored, err
	}
	below, err := c.layersBelow(ctx, t, base, top)
	if err == nil {
		image.RootFS.DiffIDs, stored.Platform = append(below, top), image.platform()
		stored.Digest, err = c.Images.putConfig(ctx, t.Owner, image.encode())
	}
	if err != nil {
		c.Images.DropUnused(ctx, t.Owner, top) // repeated failures would otherwise use up the owner's ceiling
	}
	return stored, err
}

// configFor returns the configuration of the new image, without its layers.
func configFor(t *task.Task, base *ecsv1.SavedBase) (image config, err error) {
	if text := base.GetConfig(); len(text) > 0 {
		if err := json.Unmarshal(text, &image.Config); err != nil {
			return image, invalid("the configuration of the task's image cannot be read: %.200s", err)
		}
	}
	image.Config.adopt(&t.Spec)
	image.OS, image.Architecture, _ = strings.Cut(base.GetPlatform(), "/")
	image.Architecture, _, _ = strings.Cut(image.Architecture, "/")
	return image, nil
}

// layersBelow returns the digests of stored layers that hold the task's base image. If that image has no stored layers that can be reused,
// layersBelow stores all its files as one flattened layer, which the owner's later commits share.
func (c *Committer) layersBelow(ctx context.Context, t *task.Task, base *ecsv1.SavedBase, top string) ([]string, error) {
	if base.GetIncluded() {
		return nil, nil
	}
	// The flattened layer's real digest is unknown until it is fetched, so its key is derived from the base's id and platform.
	flat := []string{digestOf([]byte("all files of " + base.GetId() + " for " + base.GetPlatform()))}
	all := c.Images.state.Snapshot().Images()
	if own := all.Blob(t.Owner, t.Spec.Stored.Digest); own != nil && hasRoomFor(all.Layers(own), all.Blob(t.Owner, top)) {
		if missing, err := c.Images.blobs.missing(ctx, t.Owner, own.Layers); len(missing) == 0 {
			return slices.Clone(own.Layers), err
		}
	}
	// When a machine leaves, many sandboxes of one image are saved at once, and only the first has to send the image.
	release, err := c.Images.bases.Await(ctx, t.Owner+" "+flat[0])
	if err != nil {
		return nil, ctx.Err()
	}
	defer release()
	if missing, err := c.Images.blobs.missing(ctx, t.Owner, flat); len(missing) == 0 {
		return flat, err
	}
	files, err := c.Agents.Base(ctx, t)
	if err == nil {
		_, err = c.Images.blobs.putLayer(ctx, t.Owner, files, func(string) (string, error) { return flat[0], nil })
	}
	return flat, err
}

// hasRoomFor reports whether the layer top, which may be nil, can be added within the limits on layer count and image size. Replaced and
// deleted files count as long as their layers are kept, so flattening helps with the size limit too.
func hasRoomFor(layers []*state.Blob, top *state.Blob) bool {
	var unpacked int64
	for _, l := range layers {
		unpacked += l.Unpacked
	}
	return len(layers) < flattenAt && (top == nil || unpacked+top.Unpacked <= api.MaxImageBytes)
}
