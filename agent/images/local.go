package images

import (
	"errors"
	"slices"
	"strings"

	"ecs/agent/runtime"
	"ecs/internal/registry"
	"ecs/internal/task"
)

// localNames returns the names under which the engine may have a local image for a reference.
func (c Config) localNames(ref reference) []string {
	// The engine keeps the agent's images under internal tags. A task must not be able to run such an image by naming
	// that tag. The check ignores the prefix "docker.io/", because the engine ignores it too.
	internal := task.IsStoredImage(strings.TrimPrefix(ref.local[0], registry.DockerHub+"/"))
	if ref.digested || internal {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(ref.local), func(name string) bool { return !c.Local.HasTag(name) })
}

// mentionLocal adds the remedy for an unnamed local image to the failure to get an image. It does so whether or not
// the engine has such an image, because a caller could otherwise find out which images the operator has.
func (c Config) mentionLocal(err error, ref reference, q Request) error {
	failure, known := errors.AsType[*runtime.Failure](err)
	if !known || ref.digested || q.Pull == task.PullAlways || slices.ContainsFunc(ref.local, c.Local.HasTag) {
		return err
	}
	if !slices.Contains([]task.Outcome{task.ImageNotFound, task.ImageDenied, task.ImageUnavailable}, failure.Outcome) {
		return err
	}
	explained := *failure
	explained.Reason += "; an image in a node's own Docker Engine runs only if an operator names it in local_images"
	return &explained
}
