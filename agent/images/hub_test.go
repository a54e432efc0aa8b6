package images

import (
	"context"
	"testing"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/test/fake/registry"
)

// newHub returns a bench whose registry plays Docker Hub.
func newHub(t *testing.T) *bench {
	b := newBench(t, func(c *Config) { c.Insecure, c.MaxBytes = []string{dockerHub}, 1<<20 })
	b.route(map[string]string{"index.docker.io:80": b.host})
	return b
}

func TestOnlyTheEngineFetchesManifestsFromDockerHub(t *testing.T) {
	t.Parallel()
	b := newHub(t)
	index, err := b.reg.PushIndex("team/app", "index", registry.Image{Files: map[string][]byte{"/a": {1}}})
	if err != nil {
		t.Fatal(err)
	}
	b.mustEnsure(t, "o", "team/app:index", nil, index)
	b.mustEnsure(t, "o", "docker.io/team/app:plain", nil, b.push(t, "team/app", "plain"))
	if n := b.reg.Count("GET /v2/team/app/manifests/"); n != 0 || b.store.pulled() != 2 {
		t.Errorf("got %d requests that count as pulls and %d pulls by the engine, want 0 and 2", n, b.store.pulled())
	}
}

func TestThePullOfATooLargeImageIsCancelled(t *testing.T) {
	t.Parallel()
	b := newHub(t)
	b.push(t, "team/app", "1")
	b.store.onPull = func(ctx context.Context, _ string, _ *task.RegistryAuth, progress func(int64, int64)) error {
		if progress(0, 1<<20); ctx.Err() != nil {
			t.Error("the pull was cancelled within the limit")
		}
		progress(0, 1<<20+1)
		return ctx.Err()
	}
	_, err := b.ensure(t, "o", "team/app:1", nil)
	wantFailure(t, err, task.ImageInvalid, "larger than the 1 MiB")
	if n := b.store.pulled(); n != 1 {
		t.Errorf("got %d pulls, want 1", n)
	}
}

func TestTheManifestExplainsAFailedPullFromDockerHub(t *testing.T) {
	t.Parallel()
	for says, tt := range map[string]struct {
		image registry.Image
		pulls int
	}{
		"with zstd":            {registry.Image{Zstd: true}, 1},
		"only for linux/s390x": {registry.Image{Platform: "linux/s390x"}, 1},
		"corrupt data":         {registry.Image{}, 2},
	} {
		b := newHub(t)
		tt.image.Files = map[string][]byte{"/a": {1}}
		if _, err := b.reg.PushIndex("team/app", "1", tt.image); err != nil {
			t.Fatal(err)
		}
		b.store.engine.NoZstd = true
		b.store.onPull = func(context.Context, string, *task.RegistryAuth, func(int64, int64)) error {
			return &runtime.Failure{Outcome: task.ImageInvalid, Reason: "corrupt data"}
		}
		_, err := b.ensure(t, "o", "team/app:1", nil)
		wantFailure(t, err, task.ImageInvalid, says)
		if n := b.store.pulled(); n != tt.pulls {
			t.Errorf("%s: got %d pulls, want %d", says, n, tt.pulls)
		}
	}
}
