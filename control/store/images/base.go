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

// If a task's image has mergeAt or more layers, a commit keeps at most mostKept of them and merges the others into one. So an
// image stays below api.MaxImageLayers after any number of commits.
const mergeAt, mostKept = 64, 48

// smallLayer is the size in bytes up to which changes are merged although they are shared, as empty ones are by chance.
const smallLayer = 1 << 20

// baseImage is the image of a running task whose files are being stored.
type baseImage struct {
	images *Service
	agents Agents
	task   *task.Task
	about  *ecsv1.SavedBase
}

// StoreBase stores the image from which a running task was started, as the task's first save would. about is the
// agent's description of that image. StoreBase returns the digests of the layers, which are unused until a save builds
// on them. After an error, some of about.Layers may have been stored.
func (c *Committer) StoreBase(ctx context.Context, t *task.Task, about *ecsv1.SavedBase) ([]string, error) {
	return baseImage{c.Images, c.Agents, t, about}.layersBelow(ctx, nil)
}

// layersBelow returns the digests of stored layers that hold the image, and on which the layers top can lie. It stores those
// that the owner lacks.
func (b baseImage) layersBelow(ctx context.Context, top []string) ([]string, error) {
	if b.about.GetIncluded() {
		return nil, nil
	}
	// The flattened layer's real digest is unknown until it is fetched, so its key is derived from the base's id and platform.
	flat := digestOf([]byte("all files of " + b.about.GetId() + " for " + b.about.GetPlatform()))
	all, owner, layers := b.images.state.Snapshot().Images(), b.task.Owner, b.about.GetLayers()
	usable := len(layers) > 0 && all.Blob(owner, flat) == nil
	own := all.Blob(owner, b.task.Spec.Stored.Digest)
	if b.task.MayHaveNewerImage() && (own == nil || !slices.Equal(layers, own.Layers)) {
		own, usable = nil, false // only the node knows what lies below the changes
	}
	if own != nil {
		missing, err := b.images.blobs.missing(ctx, owner, own.Layers)
		if len(missing) == 0 && b.fit(own.Layers, top) {
			return slices.Clone(own.Layers), err
		}
		// The node's copy of a lost layer does not replace it, because it may depend on the layers below it.
		usable, layers = usable && len(missing) == 0 && len(layers) == len(own.Layers), own.Layers
	}
	if kept := b.kept(layers); usable && b.fit(kept, top) {
		stored, err := b.storeLayers(ctx, layers, len(kept))
		if err == nil && b.fit(stored, top) {
			return stored, nil
		}
		if err != nil && !errors.Is(err, &task.Error{Code: task.CodeCannotCommit}) && !errors.Is(err, &task.Error{Code: task.CodeTooLarge}) {
			return nil, err
		}
		for _, digest := range slices.DeleteFunc(stored, func(digest string) bool { return all.Blob(owner, digest) != nil }) {
			b.images.DropUnused(ctx, owner, digest)
		}
	}
	return []string{flat}, b.storeFlattened(ctx, flat)
}

// kept returns the lowest layers, which are not merged. Of too many, these are the base and what other images share.
func (b baseImage) kept(layers []string) []string {
	if len(layers) < mergeAt {
		return layers
	}
	all := b.images.state.Snapshot().Images()
	for layers = layers[:mostKept]; len(layers) > 0; layers = layers[:len(layers)-1] {
		top := layers[len(layers)-1]
		if l := all.Blob(b.task.Owner, top); l == nil || !l.Changes || l.Shared() && l.Unpacked > smallLayer {
			break
		}
	}
	return layers
}

// fit reports whether the layers top can be added to others within the limits on layer count and image size, as far as their
// sizes are known. Replaced and deleted files count as long as their layers are kept, so flattening helps with the size limit too.
func (b baseImage) fit(layers, top []string) bool {
	sn, unpacked := b.images.state.Snapshot(), int64(0)
	for _, digest := range slices.Concat(layers, top) {
		if l := sn.Images().Blob(b.task.Owner, digest); l != nil {
			unpacked += countedBytes(sn, l)
		}
	}
	return len(layers) < mergeAt && unpacked <= api.MaxImageBytes
}

// storeLayers stores what the owner lacks of an image: so many of its lowest layers as they are, and the others as one. It returns
// the digests for all of them, also with an error. The agent packs and measures these layers itself.
func (b baseImage) storeLayers(ctx context.Context, layers []string, kept int) (digests []string, _ error) {
	if digests = slices.Clone(layers[:kept]); kept < len(layers) {
		digests = append(digests, digestOf(fmt.Appendf(nil, "the layers from %d of %q", kept, layers)))
	}
	missing, err := b.images.blobs.missing(ctx, b.task.Owner, digests)
	for _, digest := range missing {
		first := slices.Index(digests, digest)
		end := first + 1
		if first == kept {
			end = len(layers)
		}
		err := b.once(ctx, digest, func() (string, error) {
			return b.images.blobs.put(ctx, b.task.Owner, func(to io.Writer) (state.Blob, error) {
				stored := sha256.New()
				l, err := b.agents.Layer(ctx, b.task, first, end, io.MultiWriter(to, stored))
				return state.Blob{Digest: digest, Unpacked: l.GetUnpacked() - l.GetHoles(), Holes: l.GetHoles(),
					TarBytes: l.GetTarBytes(), Changes: first == kept,
					DiffID: l.GetDiffId(), StoredDigest: fmt.Sprintf("sha256:%x", stored.Sum(nil))}, err
			})
		})
		if err != nil {
			return digests, err
		}
	}
	return digests, err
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
