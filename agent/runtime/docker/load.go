package docker

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"ecs/agent/runtime"
	"ecs/internal/lazy"
	"ecs/internal/task"
)

// StoredRepository returns the repository in which an agent tags the images that it loads. Agents that share an
// engine each have their own, so that the engine keeps an image until the last of them has removed it.
func StoredRepository(cluster, node string) string { return storedPrefix(cluster) + shortHash(node) }

func storedPrefix(cluster string) string {
	return task.StoredImagePrefix + "agents/" + shortHash(cluster) + "/"
}

// shortHash turns any name into one that a repository may have.
func shortHash(name string) string {
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%x", sum[:6])
}

// Load implements runtime.ImageStore.
func (s *Images) Load(ctx context.Context, archive io.Reader) error {
	answer, err := s.engine.client.ImageLoad(ctx, archive, client.ImageLoadWithQuiet(true))
	if err == nil {
		defer answer.Body.Close()
		err = followLoad(answer.Body)
	}
	s.lookups.forget()
	if err == nil || ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return loadError(err)
}

// followLoad reads the answer to a load. The containerd image store reports that it could not unpack an image only as a
// line of text in a successful answer (daemon/containerd/image_exporter.go of moby).
func followLoad(stream io.Reader) error {
	var failed error
	err := eachMessage(stream, func(m pullMessage) {
		if _, why, found := strings.Cut(m.Stream, "Error unpacking image "); found {
			failed = errStream{strings.TrimSpace(why)}
		}
	})
	return errors.Join(err, failed)
}

// secretNames matches the tags and digests of stored images, which must not reach callers.
var secretNames = lazy.Regexp(`ecs\.internal/[^\s"]+|(sha256[:/])?[0-9a-f]{64}`)

// loadError blames the image if the engine has failed while it unpacked a layer, unless its disk is the cause.
func loadError(err error) error {
	text := secretNames().ReplaceAllString(engineText(err), "...")
	has := func(texts ...string) bool {
		return slices.ContainsFunc(texts, func(t string) bool { return strings.Contains(strings.ToLower(text), t) })
	}
	if errors.As(err, new(errStream)) && !has("no space left on device", "disk quota exceeded", "input/output error", "read-only file system", "failed to mount", "context canceled", "signal: ") {
		return &runtime.Failure{Outcome: task.ImageInvalid, Reason: runtime.Reason(text)}
	}
	return errors.New("load it into the engine: " + text)
}

// RemoveStoredImages removes the images that the agents of a cluster have loaded.
func RemoveStoredImages(ctx context.Context, c *client.Client, cluster string) error {
	found, err := c.ImageList(ctx, image.ListOptions{})
	if err != nil {
		return fmt.Errorf("list images: %w", err)
	}
	for _, i := range found {
		for _, tag := range i.RepoTags {
			if !strings.HasPrefix(tag, storedPrefix(cluster)) {
				continue
			}
			if _, gone := c.ImageRemove(ctx, tag, image.RemoveOptions{PruneChildren: true}); gone != nil && !errdefs.IsNotFound(gone) {
				err = errors.Join(err, fmt.Errorf("remove image %s: %w", tag, gone))
			}
		}
	}
	return err
}
