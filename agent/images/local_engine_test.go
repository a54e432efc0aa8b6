//go:build engine || full

package images_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/build"
	"github.com/docker/docker/api/types/image"
	dockerregistry "github.com/docker/docker/api/types/registry"

	"ecs/agent/images"
	"ecs/internal/localimage"
	"ecs/internal/task"
)

// archive returns a tar of the given files.
func archive(t *testing.T, files ...[2]string) *bytes.Buffer {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, f := range files {
		err := w.WriteHeader(&tar.Header{Name: f[0], Mode: 0o755, Size: int64(len(f[1]))})
		if _, writeErr := io.WriteString(w, f[1]); err != nil || writeErr != nil {
			t.Fatal(err, writeErr)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return &out
}

// drain reads the engine's answer to a long call, which may contain an error.
func drain(t *testing.T, said io.ReadCloser, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(said)
	if err := errors.Join(err, said.Close()); err != nil || bytes.Contains(text, []byte(`"errorDetail"`)) {
		t.Fatalf("%v: %s", err, text)
	}
}

func (e engine) build(t *testing.T, name string) {
	t.Helper()
	files := archive(t, [2]string{"Dockerfile", "FROM scratch\nCOPY hello /hello\nCMD [\"/hello\"]\n"},
		[2]string{"hello", fmt.Sprint(name, time.Now().UnixNano())})
	made, err := e.client.ImageBuild(t.Context(), files, build.ImageBuildOptions{Tags: []string{name}, Remove: true})
	drain(t, made.Body, err)
	e.removeLater(t, name)
}

func (e engine) importAs(t *testing.T, name string) {
	t.Helper()
	files := archive(t, [2]string{"hello", fmt.Sprint(name, time.Now().UnixNano())})
	said, err := e.client.ImageImport(t.Context(), image.ImportSource{Source: files, SourceName: "-"}, name, image.ImportOptions{})
	drain(t, said, err)
	e.removeLater(t, name)
}

// reload removes an image from the engine and loads it from a file.
func (e engine) reload(t *testing.T, name string) {
	t.Helper()
	saved, err := e.client.ImageSave(t.Context(), []string{name})
	if err != nil {
		t.Fatal(err)
	}
	file, err := io.ReadAll(saved)
	if err := errors.Join(err, saved.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := e.client.ImageRemove(t.Context(), name, image.RemoveOptions{PruneChildren: true}); err != nil {
		t.Fatal(err)
	}
	loaded, err := e.client.ImageLoad(t.Context(), bytes.NewReader(file))
	drain(t, loaded.Body, err)
}

// push does the same as docker tag and docker push.
func (e engine) push(t *testing.T, name, to string) {
	t.Helper()
	if err := e.client.ImageTag(t.Context(), name, to); err != nil {
		t.Fatal(err)
	}
	e.removeLater(t, to)
	said, err := e.client.ImagePush(t.Context(), to, image.PushOptions{RegistryAuth: credentials(t, &task.RegistryAuth{})})
	drain(t, said, err)
}

func credentials(t *testing.T, auth *task.RegistryAuth) string {
	t.Helper()
	text, err := dockerregistry.EncodeAuthConfig(dockerregistry.AuthConfig{Username: auth.Username, Password: auth.Password})
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// Which images are local with this engine's image store: see docs/tasks/images.md.
func TestLocalImages(t *testing.T) {
	e := newEngine(t)
	open, openServer := listening(t) // the default registry
	closed, closedServer := listening(t)
	closed.RequireTokens(http.StatusUnauthorized)
	closed.AddUser("alice", "pw")
	closed.AddUser("bob", "pw")
	alice, bob := &task.RegistryAuth{Username: "alice", Password: "pw"}, &task.RegistryAuth{Username: "bob", Password: "pw"}
	agent := func() *images.Images {
		return e.images(func(c *images.Config) { c.DefaultRegistry = openServer.Host() })
	}
	private := func(t *testing.T, name string) (tag, byDigest string) {
		repo, version, _ := strings.Cut(name, ":")
		digest, err := closed.Push(repo, version, unique(name))
		if err != nil {
			t.Fatal(err)
		}
		closed.Private(repo, "alice")
		tag, byDigest = closedServer.Host()+"/"+name, closedServer.Host()+"/"+repo+"@"+digest
		e.removeLater(t, byDigest)
		return tag, byDigest
	}
	pullFor := func(t *testing.T, i *images.Images, name string) (refs []string) {
		tag, byDigest := private(t, name)
		img, err := ask(t, i, tag, alice)
		if err != nil {
			t.Fatal(err)
		}
		_, digest, _ := strings.Cut(byDigest, "@")
		id := strings.TrimPrefix(img.ID, "sha256:")
		repo, _, _ := strings.Cut(name, ":")
		return []string{tag, byDigest, tag + "@" + digest, name, repo + "@" + digest, img.ID, id, id[:12], "sha256:" + id[:12], digest}
	}
	for n, c := range []struct {
		name string
		// put adds the image to the engine and returns the names to request.
		put   func(t *testing.T, i *images.Images, name string) []string
		local bool // runs for every caller without a request to a registry
	}{
		{"built", func(t *testing.T, _ *images.Images, name string) []string {
			e.build(t, name)
			return []string{name}
		}, true},
		{"loaded", func(t *testing.T, _ *images.Images, name string) []string {
			e.build(t, name)
			e.reload(t, name)
			return []string{name}
		}, true},
		{"imported", func(t *testing.T, _ *images.Images, name string) []string {
			e.importAs(t, name)
			return []string{name}
		}, true},
		{"pushed later", func(t *testing.T, _ *images.Images, name string) []string {
			e.build(t, name)
			e.push(t, name, openServer.Host()+"/"+name)
			return []string{name, openServer.Host() + "/" + name}
		}, true},
		{"pulled by an operator", func(t *testing.T, _ *images.Images, name string) []string {
			tag, _ := private(t, name)
			said, err := e.client.ImagePull(t.Context(), tag, image.PullOptions{RegistryAuth: credentials(t, alice)})
			drain(t, said, err)
			e.removeLater(t, tag)
			return []string{tag}
		}, true},
		{"pulled by an operator by digest", func(t *testing.T, _ *images.Images, name string) []string {
			tag, byDigest := private(t, name)
			said, err := e.client.ImagePull(t.Context(), byDigest, image.PullOptions{RegistryAuth: credentials(t, alice)})
			drain(t, said, err)
			return []string{tag, byDigest}
		}, false},
		{"pulled for another caller", pullFor, false},
		{"same name in the default registry", func(t *testing.T, _ *images.Images, name string) []string {
			repo, version, _ := strings.Cut(name, ":")
			if _, err := open.Push(repo, version, unique("another")); err != nil {
				t.Fatal(err)
			}
			e.build(t, name)
			return []string{name}
		}, true},
		{"agent's data lost", func(t *testing.T, _ *images.Images, name string) []string {
			return pullFor(t, agent(), name)
		}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			i := agent()
			name := fmt.Sprintf("ecs-images-test/case%d:%d", n, time.Now().UnixNano())
			for _, ref := range c.put(t, i, name) {
				asked := len(open.Requests()) + len(closed.Requests())
				for _, who := range []*task.RegistryAuth{nil, bob} {
					img, err := ask(t, i, ref, who)
					if c.local != (err == nil) {
						t.Errorf("%s for %v: got %+v, %v; want it to run: %v", ref, who, img, err, c.local)
					}
				}
				if n := len(open.Requests()) + len(closed.Requests()) - asked; c.local && n > 0 {
					t.Errorf("%s: got %d requests to registries, want none", ref, n)
				}
			}
		})
	}
}

// The agent downloads its own copy of an image that is not named. The engine takes both for the same image.
func TestRemovingTheAgentsCopyLeavesTheOperatorsImage(t *testing.T) {
	e := newEngine(t)
	reg, host := fakeRegistry(t)
	digest, err := reg.Push("team/app", "1", unique("the operator's"))
	if err != nil {
		t.Fatal(err)
	}
	byDigest := host + "/team/app@" + digest
	said, err := e.client.ImagePull(t.Context(), byDigest, image.PullOptions{})
	drain(t, said, err)
	e.removeLater(t, byDigest)
	i := e.images(func(c *images.Config) { c.Local = localimage.Names{} })
	if _, err := ask(t, i, byDigest, nil); err != nil {
		t.Fatal(err)
	}
	if !i.DiskCache().RemoveUnused(t.Context()) {
		t.Error("the agent has no copy to remove")
	}
	if _, err := e.client.ImageInspect(t.Context(), byDigest); err != nil {
		t.Errorf("the operator's image: %v", err)
	}
}

// A registry may name any digest, and an engine that already has the image requests
// nothing else from the registry.
func TestTheDigestOfAnImageOpensNothing(t *testing.T) {
	e := newEngine(t)
	reg, host := fakeRegistry(t)
	digest, err := reg.Push("team/private", "1", unique("private"))
	if err != nil {
		t.Fatal(err)
	}
	i := e.images(nil)
	if _, err := ask(t, i, host+"/team/private:1", nil); err != nil {
		t.Fatal(err)
	}
	claims := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("Docker-Content-Digest", digest)
		if req.Method == http.MethodHead {
			w.Header().Set("Content-Type", "application/vnd.docker.distribution.manifest.v2+json")
			w.Header().Set("Content-Length", "500")
			return
		}
		w.Header().Set("Content-Type", "application/vnd.docker.distribution.manifest.v1+prettyjws")
		_, _ = io.WriteString(w, "{}")
	}))
	_, err = ask(t, i, strings.TrimPrefix(claims.URL, "http://")+"/any/thing:1", nil)
	wantOutcome(t, "an image whose digest a registry only names", err, task.ImageInvalid)
}
