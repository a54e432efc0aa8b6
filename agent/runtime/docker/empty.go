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

// EmptyImage is an image without files. A reference container runs this image if its copies bring their own layers. An
// EmptyImage is safe for concurrent use.
type EmptyImage struct {
	images *Images
	// tag is a name that no task can refer to. The agent's next process finds the image again by this tag.
	tag  string
	mu   sync.Mutex
	used bool
}

// NewEmptyImage makes an EmptyImage without any I/O.
func NewEmptyImage(images *Images) *EmptyImage {
	// The tag says "template" for a reference container. It is stored on the engine, so the name must stay.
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

// Remove removes the image if this process has used it and no reference container still uses it.
func (e *EmptyImage) Remove(ctx context.Context) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.used {
		_ = e.images.Remove(ctx, e.tag) // If this fails, RemoveStoredImages removes the image later.
	}
}

// importEmpty creates an image without files, and returns its id, which the engine sends as its last message. tag may
// be empty. If an image without a tag is left behind, RemoveProbeImages finds it by its label.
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
