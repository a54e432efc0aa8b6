//go:build engine || full

package images_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"ecs/agent/images"
	"ecs/agent/runtime"
	"ecs/agent/runtime/direct"
	"ecs/internal/task"
	"ecs/internal/telemetry/measure"
	"ecs/test/fake/registry"
)

// engine is the real engine, and removes the images that the test adds.
type engine struct {
	*direct.Runtime
	client *client.Client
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
	e := engine{client: c, Runtime: direct.New(direct.Config{
		Client: c, Cluster: "images-test", Node: "n1", Log: slog.New(slog.DiscardHandler), Metrics: measure.Discard(),
	})}
	t.Cleanup(func() { _ = c.Close() })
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
	cfg := images.Config{Store: e, Log: slog.New(slog.DiscardHandler), Metrics: measure.Discard()}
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

func TestTheEnginePullsWhatTheRegistryAllows(t *testing.T) {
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
	e.removeLater(t, host+"/team/private@"+digest)
	e.removeLater(t, host+"/team/public@"+index)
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

func TestTheEnginesPullsThatGoWrong(t *testing.T) {
	e := newEngine(t)
	reg, host := fakeRegistry(t)
	for _, c := range []struct {
		repo  string
		fault registry.Fault
		want  task.Outcome
		says  string
	}{
		{"corrupt", registry.Corrupt, task.ImageInvalid, "corrupt"},
		{"stalls", registry.StallBlob, task.ImageUnavailable, "no data for 2s"},
	} {
		t.Run(c.repo, func(t *testing.T) {
			if _, err := reg.Push(c.repo, "1", unique(c.repo)); err != nil {
				t.Fatal(err)
			}
			reg.Fail(c.repo, c.fault, 0)
			i := e.images(func(c *images.Config) { c.StallAfter = 2 * time.Second })
			_, err := ask(t, i, host+"/"+c.repo+":1", nil)
			wantOutcome(t, c.repo, err, c.want)
			if err != nil && (!strings.Contains(err.Error(), host) || !strings.Contains(err.Error(), c.says)) {
				t.Errorf("got %q, want the registry and %q in it", err, c.says)
			}
		})
	}
}
