package docker

import (
	"context"
	"encoding/json"
	"fmt"
	"path"
	"path/filepath"

	"ecs/agent/runtime"
	"ecs/agent/runtime/mountinfo"
	"ecs/agent/runtime/overlaymount"
)

// Origin describes the image of a container. name is the container's name or id.
func (e *Engine) Origin(ctx context.Context, name string) (origin runtime.Origin, err error) {
	made, err := e.inspect(ctx, name)
	if err != nil {
		return origin, fmt.Errorf("ask the engine for the container's image: %w", err)
	}
	err = e.call(ctx, "image_inspect", shortCall, func(ctx context.Context) error {
		found, err := e.client.ImageInspect(ctx, made.Image)
		if err != nil {
			return fmt.Errorf("inspect the container's image: %w", err)
		}
		origin = runtime.Origin{ID: found.ID, Platform: path.Join(found.Os, found.Architecture, found.Variant), Config: []byte("{}"), DiffIDs: found.RootFS.Layers}
		if found.Config != nil {
			origin.Config, err = json.Marshal(found.Config)
		}
		return err
	})
	return origin, err
}

func (b *backend) Origin(ctx context.Context) (runtime.Origin, error) {
	return b.engine.Origin(ctx, b.record.Container)
}

func (b *backend) Layers(ctx context.Context, root mountinfo.Mount) (overlaymount.Layers, error) {
	engine, err := b.engine.Facts(ctx)
	if err != nil {
		return overlaymount.Layers{}, err
	}
	return overlaymount.LayersOf(root, filepath.Join(engine.DockerRootDir, engine.Driver)), nil
}
