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

// EmptyImage is the image of the reference containers whose copies bring their own layers. It is safe for concurrent use.
type EmptyImage struct {
	images *Images
	tag    string // no task can name it, and the agent's next process finds it again
	mu     sync.Mutex
	used   bool
}

// NewEmptyImage makes an EmptyImage without any I/O.
func NewEmptyImage(images *Images) *EmptyImage {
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

// Remove removes the image if this process has used it, and no reference container does.
func (e *EmptyImage) Remove(ctx context.Context) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.used {
		_ = e.images.Remove(ctx, e.tag) // RemoveStoredImages removes what is left
	}
}

// importEmpty creates an image without files, whose tag may be empty, and returns its id, which is the
// engine's last message. If the image is left behind, RemoveProbeImages finds it by its label.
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
