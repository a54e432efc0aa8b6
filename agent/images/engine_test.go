//go:build engine || full

package images_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"ecs/agent/images"
	"ecs/agent/runtime"
	"ecs/agent/runtime/direct"
	"ecs/agent/runtime/docker"
	"ecs/internal/localimage"
	"ecs/internal/task"
	"ecs/internal/telemetry/measure"
	"ecs/test/fake/layers"
	"ecs/test/fake/registry"
)

// engine is the real engine, and removes the images that the test adds.
type engine struct {
	*direct.Runtime
	client  *client.Client
	cluster string
}

func newEngine(t *testing.T) engine {
	t.Helper()
	c, err := client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Ping(t.Context()); err != nil {
		t.Fatalf("no Docker Engine answers (%v); run: test/scripts/setup/engine.sh up", err)
	}
	e := engine{client: c, cluster: rand.Text(), Runtime: direct.New(direct.Config{
		Client: c, Cluster: "images-test", Node: "n1", Log: slog.New(slog.DiscardHandler), Metrics: measure.Discard(),
	})}
	t.Cleanup(func() {
		if err := errors.Join(docker.RemoveStoredImages(context.Background(), c, e.cluster), c.Close()); err != nil {
			t.Error(err)
		}
	})
	return e
}

func (e engine) removeLater(t *testing.T, ref string) {
	t.Cleanup(func() {
		_, err := e.client.ImageRemove(context.Background(), ref, image.RemoveOptions{Force: true, PruneChildren: true})
		if err != nil {
			t.Logf("remove %s: %v", ref, err)
		}
	})
}

func (e engine) images(change func(*images.Config)) *images.Images {
	all, _ := localimage.Parse([]string{"allow"})
	cfg := images.Config{Store: e, Local: all, Repository: docker.StoredRepository(e.cluster, "n1"),
		Log: slog.New(slog.DiscardHandler), Metrics: measure.Discard()}
	if change != nil {
		change(&cfg)
	}
	return images.New(cfg)
}

func fakeRegistry(t *testing.T) (*registry.Registry, string) {
	t.Helper()
	reg, server := listening(t)
	return reg, server.Host()
}

func listening(t *testing.T) (*registry.Registry, *registry.Server) {
	t.Helper()
	reg := registry.New()
	server, err := reg.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	return reg, server
}

func ask(t *testing.T, i *images.Images, ref string, auth *task.RegistryAuth) (runtime.Image, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	owner := "anybody"
	if auth != nil {
		owner = auth.Username
	}
	return i.Ensure(ctx, images.Request{Ref: ref, Owner: owner, Auth: auth})
}

func wantOutcome(t *testing.T, what string, err error, want task.Outcome) {
	t.Helper()
	var f *runtime.Failure
	if !errors.As(err, &f) || f.Outcome != want {
		t.Errorf("%s: got %v, want %s", what, err, want)
	}
}

func unique(text string) registry.Image {
	return registry.Image{
		Files: map[string][]byte{"/hello": fmt.Appendf(nil, "%s %d", text, time.Now().UnixNano())},
		Cmd:   []string{"/hello"},
	}
}

func TestTheEngineGetsWhatTheRegistryAllows(t *testing.T) {
	e := newEngine(t)
	reg, host := fakeRegistry(t)
	reg.RequireTokens(401)
	reg.AddUser("alice", "pw")
	reg.AddUser("bob", "pw")
	digest, err := reg.Push("team/private", "1", unique("private"))
	if err != nil {
		t.Fatal(err)
	}
	reg.Private("team/private", "alice")
	index, err := reg.PushIndex("team/public", "1", unique("amd"), registry.Image{Platform: "linux/s390x", Files: map[string][]byte{"/x": {1}}})
	if err != nil {
		t.Fatal(err)
	}
	i := e.images(func(c *images.Config) { c.Platform = "linux/amd64" })
	alice := &task.RegistryAuth{Username: "alice", Password: "pw"}

	_, err = ask(t, i, host+"/team/private:1", nil)
	wantOutcome(t, "private, without credentials", err, task.ImageNotFound)
	_, err = ask(t, i, host+"/team/missing:1", nil)
	wantOutcome(t, "missing", err, task.ImageNotFound)
	img, err := ask(t, i, host+"/team/private:1", alice)
	if err != nil || img.Digest != digest || !strings.HasPrefix(img.ID, "sha256:") {
		t.Fatalf("got %+v, %v, want digest %s", img, err, digest)
	}
	for _, ref := range []string{host + "/team/private:1", host + "/team/private@" + digest} {
		_, err = ask(t, i, ref, nil)
		wantOutcome(t, ref+" on a node that holds it", err, task.ImageNotFound)
		_, err = ask(t, i, ref, &task.RegistryAuth{Username: "bob", Password: "pw"})
		wantOutcome(t, ref+" on a node that holds it, for bob", err, task.ImageDenied)
		_, err = ask(t, i, ref, &task.RegistryAuth{Username: "alice", Password: "no"})
		wantOutcome(t, ref+" with a wrong password", err, task.ImageDenied)
	}
	if img, err = ask(t, i, host+"/team/public:1", nil); err != nil || img.Digest != index {
		t.Errorf("got %+v, %v, want the index's digest %s", img, err, index)
	}
}

func TestTheEngineRunsNothingByItsID(t *testing.T) {
	e := newEngine(t)
	_, host := fakeRegistry(t)
	i := e.images(func(c *images.Config) { c.DefaultRegistry = host })
	local := fmt.Sprintf("ecs-images-test:%d", time.Now().UnixNano())
	e.importAs(t, local)

	img, err := ask(t, i, local, nil)
	if err != nil || img.Digest != img.ID {
		t.Fatalf("got %+v, %v, want the local image", img, err)
	}
	hex := strings.TrimPrefix(img.ID, "sha256:")
	for _, ref := range []string{hex[:1], hex[:12], hex, "sha256:" + hex, "library/" + hex[:12], "sha256:" + hex[:12]} {
		if _, err := ask(t, i, ref, nil); err == nil {
			t.Errorf("got an image for %q, want none", ref)
		}
	}
}

// The engine skips a layer that it already has, even if another owner has downloaded it.
func TestTheEngineGivesNoPrivateLayerToAnotherOwner(t *testing.T) {
	e := newEngine(t)
	i := e.images(nil)
	reg, host := fakeRegistry(t)
	private := unique("private")
	if _, err := reg.Push("private", "1", private); err != nil {
		t.Fatal(err)
	}
	if _, err := ask(t, i, host+"/private:1", &task.RegistryAuth{Username: "alice"}); err != nil {
		t.Fatal(err)
	}

	// The second registry has the same manifest and configuration, but not the layer.
	copied, copiedHost := fakeRegistry(t)
	if _, err := copied.Push("copied", "1", private); err != nil {
		t.Fatal(err)
	}
	copied.Fail("copied", registry.Corrupt, 0)
	_, err := ask(t, i, copiedHost+"/copied:1", &task.RegistryAuth{Username: "bob"})
	wantOutcome(t, "a copied manifest", err, task.ImageInvalid)

	// The owner of the layer may use it under any name, but that proves nothing for the others.
	if _, err := ask(t, i, copiedHost+"/copied:1", &task.RegistryAuth{Username: "alice"}); err != nil {
		t.Fatal(err)
	}
	_, err = ask(t, i, copiedHost+"/copied:1", &task.RegistryAuth{Username: "carol"})
	wantOutcome(t, "a copied manifest that the owner has run", err, task.ImageInvalid)

	copied.Fail("copied", registry.None, 0)
	if _, err := ask(t, i, copiedHost+"/copied:1", &task.RegistryAuth{Username: "dave"}); err != nil {
		t.Errorf("with the layer in the registry: %v", err)
	}
}

// A new version of an image downloads only its new layer, also if the engine has pulled the old version itself.
func TestTheEngineReusesTheOwnersLayers(t *testing.T) {
	for _, pulledByEngine := range []bool{false, true} {
		e := newEngine(t)
		i := e.images(nil)
		reg, host := fakeRegistry(t)
		img := unique("base")
		digest, err := reg.Push("app", "1", img)
		if err != nil {
			t.Fatal(err)
		}
		if pulledByEngine {
			e.removeLater(t, host+"/app@"+digest)
			if err := e.Pull(t.Context(), host+"/app@"+digest, nil, func(int64, int64) {}); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := ask(t, i, host+"/app:1", nil); err != nil {
			t.Fatal(err)
		}
		img.Layers = [][]byte{layers.Tar(rand.Text(), nil)}
		if _, err := reg.Push("app", "2", img); err != nil {
			t.Fatal(err)
		}
		got, err := ask(t, i, host+"/app:2", nil)
		if blobs := reg.Count("GET /v2/app/blobs/"); err != nil || blobs != 4 {
			t.Fatalf("got %v after %d downloads, want two configurations and two layers", err, blobs)
		}
		made, err := e.client.ContainerCreate(t.Context(), &container.Config{Image: got.ID}, nil, nil, nil, "")
		if err != nil {
			t.Fatal(err)
		}
		_, err = e.client.ContainerStatPath(t.Context(), made.ID, "/hello")
		removeErr := e.client.ContainerRemove(t.Context(), made.ID, container.RemoveOptions{})
		if err := errors.Join(err, removeErr); err != nil {
			t.Error(err)
		}
	}
}

// The agent uses this call for a registry that only the engine can reach.
func TestTheEngineResolvesATag(t *testing.T) {
	e := newEngine(t)
	reg, host := fakeRegistry(t)
	reg.RequireTokens(401)
	reg.AddUser("alice", "pw")
	reg.Private("app", "alice")
	digest, err := reg.Push("app", "1", unique("resolved"))
	if err != nil {
		t.Fatal(err)
	}
	alice := &task.RegistryAuth{Username: "alice", Password: "pw"}
	if got, err := e.Resolve(t.Context(), host+"/app:1", alice); err != nil || got != digest {
		t.Errorf("got %s, %v, want %s", got, err, digest)
	}
	_, err = e.Resolve(t.Context(), host+"/app:1", &task.RegistryAuth{Username: "alice", Password: "no"})
	wantOutcome(t, "a wrong password", err, task.ImageDenied)
	_, err = e.Resolve(t.Context(), host+"/app:2", alice)
	wantOutcome(t, "a missing tag", err, task.ImageNotFound)
	reg.Fail("", registry.TooMany, 0)
	_, err = e.Resolve(t.Context(), host+"/app:1", alice)
	wantOutcome(t, "a rate limit", err, task.ImageUnavailable)
}
