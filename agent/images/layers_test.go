package images

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"

	"ecs/agent/runtime/unpackstore"
	"ecs/agent/runtime/unpackstore/unpack"
	"ecs/internal/task"
	"ecs/test/fake/layers"
	"ecs/test/fake/registry"
)

type directNode struct{ engineOnly }

func (directNode) RunsUnpacked(_ context.Context, s task.Shape) (bool, error) {
	return s.Isolation == "", nil
}

func directBench(t *testing.T) *bench {
	if !unpack.Possible() {
		t.Skip("unpacking layers needs root")
	}
	b := newBench(t, func(c *Config) {
		store := unpackstore.New(c.Log)
		if err := store.Open(t.TempDir(), false); err != nil {
			t.Fatal(err)
		}
		c.Direct = directNode{engineOnly{store}}
	})
	return b
}

// pushOnBase pushes an image with two layers to the test registry. The lower layer has 3 MiB and is the same in every
// call. The upper layer holds one empty file, whose name is the argument top.
func (b *bench) pushOnBase(t *testing.T, repo, top string) (digest string) {
	base := noise(3<<20, 0)
	digest, err := b.reg.Push(repo, "1", registry.Image{Files: map[string][]byte{"/base": base}, Layers: [][]byte{layers.Tar(top, nil)}})
	if err != nil {
		t.Fatal(err)
	}
	return digest
}

// proxyLargeLayers starts a proxy in front of the test registry and returns the proxy's address. For a layer larger
// than 1 MiB, the proxy passes the layer's content to serve, which writes the response. The registry answers all other
// requests.
func (b *bench) proxyLargeLayers(t *testing.T,
	serve func(w http.ResponseWriter, req *http.Request, base []byte)) string {
	return serving(t, func(w http.ResponseWriter, req *http.Request) {
		whole, got := req.Clone(req.Context()), httptest.NewRecorder()
		whole.Header.Del("Range")
		if b.reg.ServeHTTP(got, whole); got.Body.Len() > 1<<20 {
			serve(w, req, got.Body.Bytes())
		} else {
			b.reg.ServeHTTP(w, req)
		}
	})
}

func serving(t *testing.T, h http.HandlerFunc) string {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func TestImagesAtOnceShareTheDownloadOfTheirBaseAndSeeItsProgress(t *testing.T) {
	b := directBench(t)
	var downloads atomic.Int32
	var halfway, tasks sync.WaitGroup
	halfway.Add(4)
	host := b.proxyLargeLayers(t, func(w http.ResponseWriter, _ *http.Request, base []byte) {
		downloads.Add(1)
		w.Write(base[:2<<20])
		halfway.Wait()
		w.Write(base[2<<20:])
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, repo := range []string{"one", "two", "three", "three"} {
		b.pushOnBase(t, repo, repo)
		tasks.Go(func() {
			seen := sync.OnceFunc(halfway.Done)
			defer seen()
			_, err := b.Ensure(ctx, Request{Ref: host + "/" + repo + ":1", Owner: "alice", Progress: func(done, total int64) {
				if done > 1<<20 && total > done {
					seen()
				}
			}})
			if err != nil {
				t.Error(err)
			}
		})
	}
	tasks.Wait()
	if downloads.Load() != 1 || b.store.Loads() != 0 {
		t.Errorf("got %d downloads of the base and %d pulls of the engine, want 1 and 0",
			downloads.Load(), b.store.Loads())
	}
	top := layers.Of(layers.Tar("one", nil)).Digest
	if present := b.Present(ctx); !slices.Contains(present, task.StoredLayerRef("alice", top)) || !slices.Contains(present, host+"/two:1") {
		t.Errorf("got %q as present, want the images and their layers", present)
	}
	withGVisor := Request{Ref: host + "/one:1", Owner: "alice", Shape: task.Shape{Isolation: task.IsolationGVisor}}
	if _, err := b.Ensure(ctx, withGVisor); err != nil || b.store.Loads() != 1 {
		t.Errorf("for gVisor: got %v and %d pulls of the engine, want one", err, b.store.Loads())
	}
}

func TestAManifestGivesNoLayerOfAnotherOwnerAndDoesNotShowIt(t *testing.T) {
	t.Run("unpacked", func(t *testing.T) { checkThatLayersArePrivate(t, directBench(t)) })
	t.Run("in the engine", func(t *testing.T) { checkThatLayersArePrivate(t, newBench(t, nil)) })
}

func checkThatLayersArePrivate(t *testing.T, b *bench) {
	digest := b.pushOnBase(t, "private", "top")
	copied := b.proxyLargeLayers(t,
		func(w http.ResponseWriter, _ *http.Request, base []byte) { w.Write(make([]byte, len(base))) }) + "/private:1"
	_, before := b.ensure(t, "bob", copied, nil)
	b.mustEnsure(t, "alice", b.host+"/private:1", nil, digest)
	b.mustEnsure(t, "alice", copied, nil, digest)
	// Bob's first request had no credentials. This one has some, which forces a new download. An identical request
	// would only return the cached error of the first one.
	_, after := b.ensure(t, "bob", copied, bob)
	if wantFailure(t, after, task.ImageInvalid, "corrupt"); fmt.Sprint(before) != fmt.Sprint(after) {
		t.Errorf("got %v without the layer on the node, and %v with it", before, after)
	}
}

func TestABrokenDownloadContinues(t *testing.T) {
	for _, ranges := range []bool{true, false} {
		b := directBench(t)
		var tries atomic.Int32
		host := b.proxyLargeLayers(t, func(w http.ResponseWriter, req *http.Request, base []byte) {
			var from int
			if _, err := fmt.Sscanf(req.Header.Get("Range"), "bytes=%d-", &from); err == nil && ranges {
				w.WriteHeader(http.StatusPartialContent)
			} else {
				from = 0
			}
			w.Write(base[from:min(len(base), int(tries.Add(1))<<20)])
		})
		b.mustEnsure(t, "alice", host+"/app:1", nil, b.pushOnBase(t, "app", "top"))
	}
}

func TestARedirectGetsNoLoginAndRevealsNothing(t *testing.T) {
	t.Parallel()
	b := directBench(t)
	digest := b.pushOnBase(t, "app", "top")
	b.reg.RequireTokens(401)
	b.reg.Private("app", "alice")
	var content atomic.Pointer[[]byte]
	var works atomic.Bool
	bucket := serving(t, func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get("Authorization") != "" || !works.Load() {
			w.WriteHeader(http.StatusTeapot)
		} else {
			w.Write(*content.Load())
		}
	})
	ref := b.proxyLargeLayers(t, func(w http.ResponseWriter, req *http.Request, base []byte) {
		content.Store(&base)
		http.Redirect(w, req, "http://"+bucket+"/signed", http.StatusTemporaryRedirect)
	}) + "/app:1"
	_, err := b.ensure(t, "alice", ref, alice)
	if wantFailure(t, err, task.ImageUnavailable, "redirects"); strings.Contains(fmt.Sprint(err), "signed") {
		t.Errorf("got %v, want nothing about that server", err)
	}
	works.Store(true)
	// The download has failed, and is waiting to retry. This request leaves Request.Task empty, so Ensure waits for the
	// retry. A request for a task would fail instead of waiting, so that the task could try another node.
	if got, err := b.Ensure(t.Context(), Request{Ref: ref, Owner: "alice", Auth: alice}); err != nil || got.Digest != digest {
		t.Errorf("got %+v, %v, want the image", got, err)
	}
}

func TestLayersComeThroughTheMirrorAndTheProxyOfTheEngine(t *testing.T) {
	for _, name := range []string{"HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"} {
		t.Setenv(name, "")
	}
	b := directBench(t)
	b.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if address != b.host {
			return nil, errors.New("the test allows no other address")
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	b.store.Settings.Mirrors = []string{"http://" + b.host}
	b.mustEnsure(t, "alice", "team/app:1", nil, b.pushOnBase(t, "team/app", "top"))
	b.store.Settings.HTTPProxy, b.store.Settings.Insecure = "http://"+b.host, []string{"registry.test"}
	b.mustEnsure(t, "bob", "registry.test/other:1", nil, b.pushOnBase(t, "other", "top"))
	if b.store.Loads() != 0 {
		t.Error("the engine has pulled an image")
	}
}

func TestOwnersDoNotWaitForEachOtherAndKeepOneCopy(t *testing.T) {
	t.Run("unpacked", func(t *testing.T) {
		b := directBench(t)
		checkThatOwnersDoNotWait(t, b)
		if copies, _ := filepath.Glob(b.cfg.Direct.Layers().Dir() + "/*/base"); len(copies) != 1 {
			t.Errorf("got the copies %q, want one", copies)
		}
	})
	t.Run("in the engine", func(t *testing.T) {
		b := newBench(t, nil)
		checkThatOwnersDoNotWait(t, b)
		if b.store.Loads() != 1 {
			t.Errorf("got %d loads, want one", b.store.Loads())
		}
	})
}

func checkThatOwnersDoNotWait(t *testing.T, b *bench) {
	digest, held, release := b.pushOnBase(t, "app", "top"), make(chan struct{}), make(chan struct{})
	var downloads atomic.Int32
	ref := b.proxyLargeLayers(t, func(w http.ResponseWriter, _ *http.Request, base []byte) {
		if downloads.Add(1) == 1 {
			close(held)
			<-release
		}
		w.Write(base)
	}) + "/app:1"
	var slow sync.WaitGroup
	slow.Go(func() { b.mustEnsure(t, "bob", ref, nil, digest) })
	<-held
	b.mustEnsure(t, "alice", ref, nil, digest)
	close(release)
	slow.Wait()
	if downloads.Load() != 2 {
		t.Errorf("got %d downloads, want 2", downloads.Load())
	}
}

func TestALayerMayBeCompressedWithXzAndLieOnAnotherServer(t *testing.T) {
	plain := layers.Tar("file", []byte("content"))
	xz := exec.Command("xz")
	xz.Stdin = bytes.NewReader(plain)
	packed, err := xz.Output()
	if err != nil {
		t.Fatal(err)
	}
	foreign := serving(t, func(w http.ResponseWriter, _ *http.Request) { w.Write(packed) })
	config := layers.Config(layers.Of(plain))
	manifest := fmt.Sprintf(
		`{"config":{"digest":%q},"layers":[{"digest":%q,"size":%d,"urls":["://","http://%s/layer"]}]}`,
		digest.FromBytes(config), digest.FromBytes(packed), len(packed), foreign)
	b := directBench(t)
	b.intercept(func(w http.ResponseWriter, req *http.Request) {
		switch path.Base(req.URL.Path) {
		case "1":
			fmt.Fprint(w, manifest)
		case digest.FromBytes(config).String():
			w.Write(config)
		case "v2":
		default:
			http.NotFound(w, req)
		}
	})
	b.mustEnsure(t, "o", b.host+"/app:1", nil, digest.FromString(manifest).String())
}
