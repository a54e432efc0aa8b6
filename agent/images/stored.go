package images

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"ecs/agent/images/blobs"
	"ecs/agent/images/cache"
	"ecs/agent/images/fetch"
	"ecs/agent/runtime"
	"ecs/agent/runtime/unpackstore"
	"ecs/agent/runtime/unpackstore/unpack"
	"ecs/internal/registry"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// Blobs reads stored images from the control nodes. blobs.Client implements it.
type Blobs interface {
	Manifest(ctx context.Context, config string) (*ecsv1.ImageManifest, error)
	Copy(ctx context.Context, to io.Writer, id string) error
	Existing(ctx context.Context, ids []string) ([]string, error)
}

// storedImages gets images from the cluster's object store. Its methods are safe for concurrent use.
type storedImages struct {
	cfg     Config
	catalog *cache.Catalog
	fetcher *fetch.Fetcher
}

// ensure does the work of Images.Ensure for an image from the cluster's object store.
func (s *storedImages) ensure(ctx context.Context, q Request) (runtime.Image, error) {
	name, digest, _ := strings.Cut(q.Ref, "@")
	order, err := q.order(ctx, s.cfg.Direct, string(q.Key))
	if err != nil {
		return runtime.Image{}, err
	}
	image, err := s.catalog.Find(ctx, order.Query)
	offline := err == nil && q.IsRetry && !s.responds(ctx, q.Key)
	if errors.Is(err, runtime.ErrNoImage) {
		if q.Pull == task.PullNever {
			return runtime.Image{}, &runtime.Failure{Outcome: task.ImageNotFound,
				Reason: fmt.Sprintf("the pull policy is never, and image %s is not on this node; "+
					"use the policy missing", name)}
		}
		image, err = s.fetcher.Fetch(ctx, order, func(ctx context.Context, _ bool) (fetch.Recipe, error) {
			return s.recipe(ctx, q.Key, digest)
		})
	}
	if err != nil {
		return runtime.Image{}, explainStored(name, err)
	}
	return runtime.Image{ID: image.ID, Digest: digest, Offline: offline}, nil
}

// responds reports whether the control nodes are able to serve the image now. It finds out by requesting the image's
// manifest.
func (s *storedImages) responds(ctx context.Context, key task.ImageKey) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, err := s.cfg.Blobs.Manifest(ctx, string(key))
	return err == nil
}

// recipe reads the description of an image from the control nodes.
func (s *storedImages) recipe(ctx context.Context, key task.ImageKey, digest string) (fetch.Recipe, error) {
	m, err := s.cfg.Blobs.Manifest(ctx, string(key))
	if err != nil {
		return fetch.Recipe{}, err
	}
	r := fetch.Recipe{Digest: digest, Config: m.GetConfig()}
	for _, l := range m.GetLayers() {
		// The content digest identifies the layer's files. Control nodes of earlier releases do not send it, so fall
		// back on the digest of the uncompressed layer.
		content := cmp.Or(l.GetContent(), l.GetDiffId())
		r.Layers = append(r.Layers, fetch.Layer{
			Wanted:   unpackstore.Wanted{Content: content, Blob: l.GetId()},
			Copy:     func(ctx context.Context, to io.Writer) error { return s.cfg.Blobs.Copy(ctx, to, l.GetId()) },
			Digest:   l.GetDigest(),
			DiffID:   l.GetDiffId(),
			Bytes:    l.GetBytes(),
			Unpacked: l.GetUnpacked() - l.GetHoles(),
			Holes:    l.GetHoles(),
			TarBytes: l.GetTarBytes(),
		})
		// Let the layer unpack to twice the size that the manifest states, plus 1 MiB. The stated size is only an
		// estimate. It was computed from the paths in the tar, but symbolic links in those paths can put the unpacked
		// files in other directories, which changes the space that is counted.
		r.MaxUnpacked += 2*(l.GetUnpacked()-l.GetHoles()) + 1<<20
	}
	return r, nil
}

// explainStored converts the error of fetching a stored image into a failure that the task's owner can understand.
func explainStored(name string, err error) error {
	fail := func(outcome task.Outcome, format string, args ...any) *runtime.Failure {
		return &runtime.Failure{Outcome: outcome, Reason: "image " + name + " " + fmt.Sprintf(format, args...)}
	}
	refusal, refused := errors.AsType[*runtime.Failure](err)
	switch {
	case errors.Is(err, blobs.ErrLost) && name == task.SavedImageName:
		return &runtime.Failure{Outcome: task.ImageInvalid,
			Reason: "its saved files are missing or damaged in the cluster's object store, so ask an operator"}
	case errors.Is(err, blobs.ErrLost):
		return fail(task.ImageInvalid, "is missing or damaged in the cluster's object store: push or commit it again")
	case errors.Is(err, blobs.ErrUnavailable):
		f := fail(task.ImageUnavailable, "could not be fetched: %v", err)
		f.Blame = task.BlameSource
		return f
	case errors.Is(err, unpack.ErrInvalid), errors.Is(err, unpack.ErrTooLarge), errors.Is(err, fetch.ErrBadConfig):
		return fail(task.ImageInvalid, "can't be run: %s", registry.Clean(err.Error()))
	case refused:
		return fail(refusal.Outcome, "is refused by the node's Docker Engine: %s", refusal.Reason)
	}
	return err
}
