package images

import (
	"context"
	"errors"
	"fmt"

	"ecs/agent/runtime"
	"ecs/agent/runtime/unpackstore"
	"ecs/internal/task"
)

// withoutPull returns an image that was pulled earlier, for a task whose pull policy is "never". The registry must
// still confirm that the task may use the image, because it may have been pulled with someone else's credentials.
func (i *Images) withoutPull(ctx context.Context, ref reference, q Request) (runtime.Image, error) {
	last, ran := i.names.Peek(ref.asked)
	if !ran && !i.unpacked.has(func(image unpackstore.Image) bool { return image.Repository == ref.repository() }) {
		held, err := i.cfg.Store.Holds(ctx, ref.repository())
		if err != nil {
			return runtime.Image{}, err
		}
		if !held {
			return runtime.Image{}, notOnNode(ref, nil)
		}
	}
	digest, stored, err := i.permitted(ctx, ref, q)
	if errors.Is(err, runtime.ErrNoImage) && ran && last != digest {
		// In the registry, the tag has moved to a newer image that this node does not have. Use the image that this
		// node last ran under the tag, as `docker run` would.
		digest, stored, err = i.permitted(ctx, ref.pinned(last), q)
	}
	if errors.Is(err, runtime.ErrNoImage) || outcome(err) != "" {
		i.cfg.Log.Debug("an image that may not be pulled can't be used", "image", ref.asked, "err", err)
		return runtime.Image{}, notOnNode(ref, err)
	}
	if err != nil {
		return runtime.Image{}, err
	}
	return i.accept(ref, digest, stored)
}

// permitted asks the registry whether the task's credentials give access to ref, and which digest ref points to. It
// then looks for the image with that digest on the node.
func (i *Images) permitted(ctx context.Context, ref reference, q Request) (digest string, stored runtime.StoredImage, err error) {
	p, err := i.permit(ctx, ref, i.keyOf(ref, q), q.Auth)
	if err != nil {
		return "", runtime.StoredImage{}, err
	}
	stored, err = i.lookUp(ctx, ref.at(p.digest), &q)
	return p.digest, stored, err
}

// notOnNode returns the same failure for a missing image and for an image that the task may not use. Otherwise a user
// could find out which private images other users have run on a node.
func notOnNode(ref reference, err error) *runtime.Failure {
	return &runtime.Failure{
		Outcome: task.ImageNotFound,
		Reason: fmt.Sprintf("the pull policy is never, and image %s is not on this node, or registry %s has not confirmed that the task may use it; "+
			"use the policy missing, or pass registry credentials if the image is private", ref.asked, ref.registry()),
		Err: err,
	}
}
