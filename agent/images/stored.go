package images

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"ecs/agent/images/blobs"
	"ecs/agent/images/damage"
	"ecs/agent/runtime"
	"ecs/agent/runtime/unpackstore"
	"ecs/agent/runtime/unpackstore/unpack"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// maxBorrowed limits the total length, in bytes, of the paths of the layers that an image borrows from Docker instead
// of downloading them. The paths go into mount options, which must fit into one memory page.
const maxBorrowed = 2000

// StoredConfig holds the settings for stored images, which are the images in the cluster's object store. It may be left
// empty if the agent is never asked for such an image.
type StoredConfig struct {
	Blobs Blobs
	// Load makes Docker load an archive in the format of `docker save`.
	Load func(ctx context.Context, archive io.Reader) error
	// Repository is the repository in which this agent tags the loaded images. It comes from docker.StoredRepository.
	Repository string
	// File is the path of the file that lists the loaded images, so that the list survives a restart of the agent.
	File string
}

// Blobs reads stored images from the control nodes. blobs.Client implements it.
type Blobs interface {
	Manifest(ctx context.Context, config string) (*ecsv1.ImageManifest, error)
	Copy(ctx context.Context, to io.Writer, id string) error
	Existing(ctx context.Context, ids []string) ([]string, error)
}

// storedImages fetches images from the cluster's object store. It either unpacks an image itself or loads the image
// into Docker. Its methods are safe for concurrent use.
type storedImages struct {
	cfg       Config
	turns     *turns
	loads     sharedCalls[downloadKey, runtime.StoredImage]
	loaded    *inventory
	downloads *downloads
	damage    *damage.Detector
	unpacker  *unpacker
	meters    *meters
	// aborted is the parent context of the requests that load images into Docker. abort cancels that context when the
	// agent stops.
	aborted context.Context
	abort   context.CancelFunc
	// listed is true once removeObsolete has searched Docker for images that an earlier agent process loaded but did
	// not record in the inventory. Only removeObsolete uses this field.
	listed bool
}

func (s *storedImages) tag(key task.ImageKey) string {
	return s.cfg.Stored.Repository + ":" + string(key)
}

// ensure does the work of Images.Ensure for an image from the cluster's object store.
func (s *storedImages) ensure(ctx context.Context, q Request) (_ runtime.Image, err error) {
	name, digest, _ := strings.Cut(q.Ref, "@")
	if q.unpacked, err = s.cfg.Direct.RunsUnpacked(ctx, q.Shape); err != nil {
		return runtime.Image{}, err
	}
	image, err := s.unpacker.find(string(q.Key), q)
	// The image is looked up in Docker only if the agent's own list, s.loaded, says that it was loaded completely.
	// Docker alone cannot be trusted here, because its containerd image store shows an image's tag before the image is
	// fully unpacked.
	if err != nil && s.loaded.touch(q.Key, q.Ref) {
		image, err = s.cfg.Store.Inspect(ctx, s.tag(q.Key))
	}
	offline := err == nil && q.Again && !s.answers(ctx, q.Key)
	if errors.Is(err, runtime.ErrNoImage) {
		if q.Pull == task.PullNever {
			return runtime.Image{}, &runtime.Failure{Outcome: task.ImageNotFound,
				Reason: fmt.Sprintf("the pull policy is never, and image %s is not on this node; use the policy missing", name)}
		}
		key := q.download(string(q.Key))
		defer s.meters.watch(key, q.Progress)()
		image, err = s.loads.do(ctx, key, func(ctx context.Context, persist func()) (runtime.StoredImage, error) {
			return s.fetch(ctx, q, persist)
		})
	}
	if err != nil {
		return runtime.Image{}, explainStored(name, err)
	}
	return runtime.Image{ID: image.ID, Digest: digest, Offline: offline}, nil
}

// answers reports whether the control nodes are able to serve the image now. It finds out by requesting the image's
// manifest.
func (s *storedImages) answers(ctx context.Context, key task.ImageKey) bool {
	ctx, cancel := context.WithTimeout(ctx, confirmWithin)
	defer cancel()
	_, err := s.cfg.Stored.Blobs.Manifest(ctx, string(key))
	return err == nil
}

// fetch gets an image from the control nodes.
func (s *storedImages) fetch(ctx context.Context, q Request, persist func()) (image runtime.StoredImage, err error) {
	if image, err = s.unpacker.find(string(q.Key), q); err == nil {
		return image, nil // An earlier download has just finished.
	}
	began := time.Now()
	defer func() { s.cfg.measure(metricPull, began, err) }()
	m, err := s.cfg.Stored.Blobs.Manifest(ctx, string(q.Key))
	if err != nil {
		return image, err
	}
	var contents []string
	for _, l := range m.GetLayers() {
		contents = append(contents, contentOf(l))
	}
	get := s.loadIntoEngine
	if q.unpacked {
		get = s.unpack
	}
	image, fetched, err := get(ctx, q, m, s.unpacker.store.Bases.Below(q.Owner, contents), persist)
	if err == nil {
		s.cfg.Log.Info("stored image loaded", "image", q.Ref, "owner", q.Owner, "bytes", fetched+int64(len(m.GetConfig())), "took", time.Since(began).Round(time.Millisecond))
	}
	return image, err
}

// contentOf returns the digest that identifies a layer's files, and that is the same on every node (see
// runtime.Layer.Content). Control nodes of earlier releases do not send that digest. contentOf then returns the diff
// id, which is the digest of the uncompressed layer.
func contentOf(l *ecsv1.ImageManifest_Layer) string { return cmp.Or(l.GetContent(), l.GetDiffId()) }

// unpack downloads an image from the cluster's object store and unpacks it without Docker. If Docker already has the
// image's lowest layers, base lists them. unpack then uses Docker's copies instead of downloading those layers, unless
// their paths together are longer than maxBorrowed.
func (s *storedImages) unpack(ctx context.Context, q Request, m *ecsv1.ImageManifest, base runtime.Origin, persist func()) (runtime.StoredImage, int64, error) {
	var c imageConfig
	if err := json.Unmarshal(m.GetConfig(), &c); err != nil {
		return runtime.StoredImage{}, 0, err
	}
	_, digest, _ := strings.Cut(q.Ref, "@")
	r := recipeOf(c, string(q.Key), q.Ref, digest)
	if len(base.Layers) > 0 && len(base.Layers)*len(base.Layers[0].Dir) <= maxBorrowed {
		r.Base, r.Layers = base.ID, base.Layers
	}
	for _, l := range m.GetLayers()[len(r.Layers):] {
		read := func(ctx context.Context, to io.Writer) error { return s.cfg.Stored.Blobs.Copy(ctx, to, l.GetId()) }
		r.add(part{Wanted: unpackstore.Wanted{Content: contentOf(l), Blob: l.GetId()},
			Source: unpack.Source{Copy: read, Digest: l.GetDigest()},
			packed: l.GetBytes(), unpacked: l.GetUnpacked()})
		// r.limit caps the total size of the unpacked layers. Each layer adds twice the size that the manifest states,
		// plus 1 MiB. The margin is needed because the stated size is an estimate, which was computed without following
		// the links in the layer.
		r.limit += 2*l.GetUnpacked() + 1<<20
	}
	return s.unpacker.fetch(ctx, q, r, persist)
}

// explainStored converts the error of fetching a stored image into a failure that the task's owner can understand.
func explainStored(name string, err error) error {
	fail := func(outcome task.Outcome, format string, args ...any) error {
		return &runtime.Failure{Outcome: outcome, Reason: "image " + name + " " + fmt.Sprintf(format, args...)}
	}
	switch f, known := errors.AsType[*runtime.Failure](err); {
	case errors.Is(err, blobs.ErrLost):
		return fail(task.ImageInvalid, "is missing or damaged in the cluster's object store: push or commit it again")
	case errors.Is(err, blobs.ErrUnavailable):
		return fail(task.ImageUnavailable, "could not be fetched: %v", err)
	case errors.Is(err, unpack.ErrInvalid), errors.Is(err, unpack.ErrTooLarge):
		return fail(task.ImageInvalid, "can't be run: %s", clean(err.Error()))
	case known:
		return fail(f.Outcome, "is refused by the node's Docker Engine: %s", f.Reason)
	}
	return err
}
