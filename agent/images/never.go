package images

import (
	"context"
	"errors"
	"fmt"

	"ecs/agent/runtime"
	"ecs/agent/runtime/unpackstore"
	"ecs/internal/task"
)

// withoutPull returns an image of a registry for a task with the policy never. That the node
// has the image is not enough, because it may have been pulled for another caller.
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
		// The tag has moved. The image that it meant before runs, as with docker run.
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

// permitted looks on the node for the image that the registry gives to this caller.
func (i *Images) permitted(ctx context.Context, ref reference, q Request) (digest string, stored runtime.StoredImage, err error) {
	p, err := i.permit(ctx, ref, i.keyOf(ref, q), q.Auth)
	if err != nil {
		return "", runtime.StoredImage{}, err
	}
	stored, err = i.lookUp(ctx, ref.at(p.digest), &q)
	return p.digest, stored, err
}

// notOnNode is the same failure for an image that is missing and for one that the caller may
// not use. Otherwise callers could find out which private images others have run on a node.
func notOnNode(ref reference, err error) *runtime.Failure {
	return &runtime.Failure{
		Outcome: task.ImageNotFound,
		Reason: fmt.Sprintf("the pull policy is never, and image %s is not on this node, or registry %s has not confirmed that the task may use it; "+
			"use the policy missing, or pass registry credentials if the image is private", ref.asked, ref.registry()),
		Err: err,
	}
}
