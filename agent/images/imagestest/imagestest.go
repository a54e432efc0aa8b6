// Package imagestest provides a fake images.Provider for agents that run on a fake container engine.
package imagestest

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"ecs/agent/images"
	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// slowPull is how long the first pull of the image "slow" takes.
const slowPull = time.Minute

// Images simulates the registry and the engine's images. The last part of an image's
// name, after the last "/" and before ":" or "@", decides the result of Ensure:
//
//	missing      image_not_found
//	denied       image_denied, and image_not_found without credentials
//	unavailable  image_unavailable
//	invalid      image_invalid
//	slow         takes a minute the first time
//	hang         never arrives
//	moving       has another digest for each task, unless the request has a pin
//
// Any other image is available at once. Images is safe for concurrent use.
type Images struct {
	mu      sync.Mutex
	present map[string]bool
}

// New returns an Images for a node that has no images yet.
func New() *Images { return &Images{present: map[string]bool{}} }

// Add makes images present, as if they had been pulled.
func (i *Images) Add(refs ...string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, r := range refs {
		i.present[r] = true
	}
}

// Ensure simulates images.Images.Ensure. Special image names, such as "missing" or "slow", make it fail or wait. The
// comment on the type Images lists those names.
func (i *Images) Ensure(ctx context.Context, q images.Request) (runtime.Image, error) {
	if err := ctx.Err(); err != nil {
		return runtime.Image{}, err
	}
	base, _, _ := strings.Cut(path.Base(q.Ref), "@")
	base, _, _ = strings.Cut(base, ":")
	switch base {
	case "missing":
		return runtime.Image{}, failure(task.ImageNotFound, "no image %s", q.Ref)
	case "denied":
		if q.Auth == nil {
			return runtime.Image{}, failure(task.ImageNotFound, "image %s is missing or private", q.Ref)
		}
		return runtime.Image{}, failure(task.ImageDenied, "image %s is refused", q.Ref)
	case "unavailable":
		return runtime.Image{}, failure(task.ImageUnavailable, "the registry of %s can't be reached", q.Ref)
	case "invalid":
		return runtime.Image{}, failure(task.ImageInvalid, "image %s is corrupt", q.Ref)
	case "hang":
		<-ctx.Done()
		return runtime.Image{}, i.interrupted(ctx, q.Ref)
	case "slow":
		if !i.has(q.Ref) && wait.Sleep(ctx, slowPull) != nil {
			return runtime.Image{}, i.interrupted(ctx, q.Ref)
		}
	}
	i.Add(q.Ref)
	content := q.Ref
	if base == "moving" {
		content += string(q.Task)
	}
	sum := sha256.Sum256([]byte(content))
	id := cmp.Or(q.Pin.Digest, "sha256:"+hex.EncodeToString(sum[:]))
	return runtime.Image{ID: id, Digest: id}, nil
}

// Present returns the images that were added or pulled.
func (i *Images) Present(context.Context) []string {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.Sorted(maps.Keys(i.present))
}

func (i *Images) has(ref string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.present[ref]
}

// interrupted returns the error for a pull that was interrupted because ctx ended.
func (i *Images) interrupted(ctx context.Context, ref string) error {
	if ctx.Err() == context.DeadlineExceeded {
		return failure(task.PullTimedOut, "image %s was not there in time", ref)
	}
	return ctx.Err()
}

func failure(outcome task.Outcome, format, ref string) *runtime.Failure {
	return &runtime.Failure{Outcome: outcome, Reason: fmt.Sprintf(format, ref)}
}
