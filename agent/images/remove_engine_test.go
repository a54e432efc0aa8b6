//go:build engine || full

package images_test

import (
	"errors"
	"testing"

	"github.com/docker/docker/api/types/container"

	"ecs/agent/runtime"
)

// The engine removes an image only if no container uses it, and says whether somebody has
// tagged it.
func TestTheEngineRemovesUnusedImages(t *testing.T) {
	e := newEngine(t)
	reg, host := fakeRegistry(t)
	digest, err := reg.Push("cache/app", "1", unique("cached"))
	if err != nil {
		t.Fatal(err)
	}
	name := host + "/cache/app@" + digest
	if err := e.Pull(t.Context(), name, nil, func(int64, int64) {}); err != nil {
		t.Fatal(err)
	}
	stored, err := e.Inspect(t.Context(), name)
	if err != nil || stored.Tagged || stored.Bytes <= 0 {
		t.Fatalf("got %+v, %v, want an image with a size and without a tag", stored, err)
	}
	made, err := e.client.ContainerCreate(t.Context(), &container.Config{Image: stored.ID}, nil, nil, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	if err := e.Remove(t.Context(), name); !errors.Is(err, runtime.ErrImageInUse) {
		t.Errorf("with a container: got %v", err)
	}
	if err := e.client.ContainerRemove(t.Context(), made.ID, container.RemoveOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := e.Remove(t.Context(), name); err != nil {
		t.Error(err)
	}
	if _, err := e.client.ImageInspect(t.Context(), stored.ID); err == nil {
		t.Error("the image is still there")
	}
	if err := e.Remove(t.Context(), name); !errors.Is(err, runtime.ErrNoImage) {
		t.Errorf("a second time: got %v", err)
	}
}
