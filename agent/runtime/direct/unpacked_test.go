//go:build full

package direct_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os/exec"
	"testing"

	"ecs/agent/runtime"
	"ecs/agent/runtime/direct"
	"ecs/agent/runtime/unpackstore"
	"ecs/agent/runtime/unpackstore/unpack"
	"ecs/internal/task"
	"ecs/test/images"
)

// unpackedCopy exports the files of a Docker image and unpacks them into the runtime's own image store. It returns the
// new image.
func unpackedCopy(t *testing.T, r *direct.Runtime, name string) runtime.Image {
	t.Helper()
	config, err := exec.Command("docker", "inspect", "--format", "{{json .Config}}", name).Output()
	draft := r.Layers().Begin("owner", "")
	defer draft.Close()
	err = errors.Join(err, draft.Unpack(t.Context(), unpackstore.Wanted{Content: name}, unpack.Source{Copy: func(_ context.Context, to io.Writer) error {
		export := exec.Command("sh", "-ec", "id=$(docker create $0 true); docker export $id; docker rm -v $id >&2", name)
		export.Stdout = to
		return export.Run()
	}}, &unpack.Budget{Bytes: 1 << 30}))
	if err != nil {
		t.Fatal(err)
	}
	image, err := draft.Commit(t.Context(), unpackstore.Record{Image: unpackstore.Image{Layers: []runtime.Layer{{Content: name}}}, Config: config})
	if err != nil {
		t.Fatal(err)
	}
	return runtime.Image{ID: image.ID}
}

func TestUnpackedImagesShareAReferenceAndAreKeptByTheirContainers(t *testing.T) {
	t.Parallel()
	c := rootEngine(t)
	cluster := newCluster(t, c)
	r := directRuntime(t, c, cluster, false)
	for range 2 {
		image := unpackedCopy(t, r, images.Busybox)
		w := startWaiting(t, r, image, task.Spec{}, "true")
		if err := r.Layers().Remove(image.ID, false); !errors.Is(err, runtime.ErrImageInUse) {
			t.Errorf("removing the image of a container: got %v", err)
		}
		w.finish(t)
		if _, err := r.Create(t.Context(), requestOf(image, task.Spec{Command: []string{"true"}, Isolation: task.IsolationGVisor})); !errors.Is(err, runtime.ErrNoImage) {
			t.Errorf("a container that only the engine can start: got %v, want its image to count as missing", err)
		}
	}
	if ids, err := exec.Command("docker", "ps", "-aq", "--filter", "label=ecs.cluster="+cluster).Output(); err != nil || len(bytes.Fields(ids)) != 1 {
		t.Errorf("the engine has the containers %q (%v), want one template", ids, err)
	}
}
