package docker

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/docker/docker/api/types/image"

	"ecs/agent/runtime"
)

// EmptyImage is a Docker image without files, for use in reference containers. A reference container is one that Docker
// runs only so that the agent can copy its configuration to task containers. It runs the empty image if the agent has
// unpacked the tasks' image itself, so that the tasks need no layers from Docker. An EmptyImage is safe for concurrent
// use.
type EmptyImage struct {
	images *Images
	// tag is the image's name in the engine. After a restart, the agent finds the image again by this name. Tasks can't
	// run the image by this name, because the agent hides the engine's tags that begin with "ecs.internal/" from them.
	tag  string
	mu   sync.Mutex
	used bool
}

// NewEmptyImage makes an EmptyImage without any I/O.
func NewEmptyImage(images *Images) *EmptyImage {
	// "template" is an old name for reference containers. The tag keeps that name, because existing nodes already have
	// images with this tag.
	return &EmptyImage{images: images, tag: StoredRepository(images.engine.cluster, images.engine.node) + "/template:empty"}
}

// ID returns the image's id, and creates the image if the engine does not have it.
func (e *EmptyImage) ID(ctx context.Context) (string, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.used = true
	found, err := e.images.LookUp(ctx, e.tag)
	if errors.Is(err, runtime.ErrNoImage) {
		return e.images.engine.importEmpty(ctx, e.tag)
	}
	return found.ID, err
}

// Remove removes the image from the engine, unless a container still uses it. It does nothing if this process has never
// used the image, that is, has never called the method ID.
func (e *EmptyImage) Remove(ctx context.Context) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.used {
		_ = e.images.Remove(ctx, e.tag) // If this fails, RemoveStoredImages removes the image later.
	}
}

// importEmpty creates an image without files and returns its id, which is the last message in the engine's response.
//
// tag may be empty. The image always gets a label with the cluster's name, so that RemoveProbeImages can find and
// remove it even without a tag.
func (e *Engine) importEmpty(ctx context.Context, tag string) (id string, err error) {
	var files bytes.Buffer
	if err := tar.NewWriter(&files).Close(); err != nil {
		return "", err
	}
	err = e.call(ctx, "image_import", longCall, func(ctx context.Context) error {
		stream, err := e.client.ImageImport(ctx, image.ImportSource{Source: &files, SourceName: "-"}, tag,
			image.ImportOptions{Changes: []string{fmt.Sprintf("LABEL %s=%q", labelCluster, e.cluster)}})
		if err != nil {
			return err
		}
		defer stream.Close()
		return eachMessage(stream, func(m pullMessage) { id = m.Status })
	})
	return id, err
}
