package images

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

// localImage returns an image of the engine as the local image for a reference.
func localImage(ref reference, stored runtime.NodeImage) runtime.Image {
	pin := task.ImagePin{LocalID: stored.ID}
	for _, name := range stored.RepoDigests {
		if digest, found := strings.CutPrefix(name, ref.at("")); found {
			pin.Digest = digest
		}
	}
	return runtime.Image{ID: stored.ID, Digest: stored.ID, Local: pin}
}

// isPinned reports whether a local image is the one of a pin, which may be zero. Machines of different platforms have
// different IDs for one image, but they have pulled it by the same digest.
func isPinned(ref reference, stored runtime.NodeImage, pin task.ImagePin) bool {
	return pin.IsZero() || stored.ID == pin.LocalID || slices.Contains(stored.RepoDigests, ref.at(pin.Digest))
}

// untagged looks for the local image of a pin, after its tag has moved or was removed.
func (r *remoteImages) untagged(ctx context.Context, ref reference, pin task.ImagePin) (_ runtime.Image, found bool, _ error) {
	if pin.LocalID == "" {
		return runtime.Image{}, false, nil
	}
	stored, err := r.cfg.Store.InspectID(ctx, pin.LocalID)
	if errors.Is(err, runtime.ErrNoImage) {
		return runtime.Image{}, false, nil
	}
	return localImage(ref, stored), err == nil, err
}

// permit is permissions.permit, but returns the digest of the request's pin if there is one.
//
// A registry grants access to whole repositories, so the permission for the tag is enough. An item therefore costs no
// more requests than any other task, and a node can use its copy of an image that the registry has deleted.
func (r *remoteImages) permit(ctx context.Context, ref reference, q Request) (string, error) {
	digest, err := r.permissions.permit(ctx, ref, q)
	switch {
	case q.Pin.IsZero():
		return digest, err
	case outcome(err) == task.ImageNotFound: // only the tag may be gone
		return r.permissions.permit(ctx, ref.pinned(q.Pin.Digest), q)
	}
	return q.Pin.Digest, err
}

// sourceOf returns the reference by which to download an image. It is the tag unless that has moved away from the pin,
// because some proxies serve manifests only by their tags.
func (r *remoteImages) sourceOf(ref reference, q Request) reference {
	if q.Pin.IsZero() || r.permissions.lastDigest(ref, q) == q.Pin.Digest {
		return ref
	}
	return ref.pinned(q.Pin.Digest)
}

// lacksLocal is the failure of a node that lacks a pinned image which no registry is known to have.
func lacksLocal(ref reference) *runtime.Failure {
	return &runtime.Failure{
		Outcome: task.ImageNotFound,
		Reason:  fmt.Sprintf("this node does not have the local image with which the batch of %s has begun", ref.asked),
	}
}

// mentionPin explains why an image was not found although its tag may exist.
func mentionPin(err error, pin task.ImagePin) error {
	failure, known := errors.AsType[*runtime.Failure](err)
	if !known || pin.IsZero() || failure.Outcome != task.ImageNotFound {
		return err
	}
	explained := *failure
	explained.Reason += fmt.Sprintf("; all items of the batch must run %s, and `ecsctl batch retry` looks up the tag again", pin)
	return &explained
}
