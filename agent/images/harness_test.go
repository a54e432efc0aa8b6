package images

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"ecs/agent/runtime"
	"ecs/internal/localimage"
	"ecs/internal/task"
	"ecs/internal/telemetry/measure"
	"ecs/test/fake/imagestore"
	"ecs/test/fake/registry"
)

// store is an image store in memory whose calls can be counted and made to fail.
type store struct {
	imagestore.Store
	inspected atomic.Int32
	broken    error
}

func (s *store) Inspect(ctx context.Context, ref string) (runtime.NodeImage, error) {
	s.inspected.Add(1)
	if s.broken != nil {
		return runtime.NodeImage{}, s.broken
	}
	return s.Store.Inspect(ctx, ref)
}

// bench is a test fixture. It holds the Images under test, a fake registry to pull from, and a fake engine's image
// store to load into.
type bench struct {
	reg   *registry.Registry
	host  string
	close func() // ends the registry
	store *store
	log   *bytes.Buffer
	dir   string // dir is the Config.Dir of Images in tests that use synctest.
	// dial connects to registries. It is read at each connection, so a test can replace it.
	dial func(context.Context, string, string) (net.Conn, error)
	// front is an optional handler that intercepts all HTTP requests to the test registry. It may pass them on to
	// b.reg.
	front atomic.Pointer[http.HandlerFunc]
	*Images
}

func (b *bench) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if front := b.front.Load(); front != nil {
		(*front)(w, req)
	} else {
		b.reg.ServeHTTP(w, req)
	}
}

func (b *bench) intercept(front http.HandlerFunc) { b.front.Store(&front) }

func isBlob(req *http.Request) bool { return strings.Contains(req.URL.Path, "/blobs/") }

const secret = "hunter2-s3cret"

var (
	alice = &task.RegistryAuth{Username: "alice", Password: secret}
	bob   = &task.RegistryAuth{Username: "bob", Password: "bobs-own"}
	wrong = &task.RegistryAuth{Username: "alice", Password: "wrong-" + secret}
)

// newBench starts a registry on a loopback port. change may modify the configuration.
func newBench(t *testing.T, change func(*Config)) *bench {
	t.Helper()
	b := &bench{reg: registry.New(), store: new(store), log: &bytes.Buffer{}}
	b.reg.AddUser("alice", secret)
	b.reg.AddUser("bob", "bobs-own")
	server := httptest.NewUnstartedServer(b)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.Start()
	b.host = server.Listener.Addr().String()
	b.close = sync.OnceFunc(func() {
		server.CloseClientConnections()
		server.Close()
	})
	t.Cleanup(b.close)
	b.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if !strings.HasPrefix(address, "127.0.0.1:") && !strings.HasPrefix(address, "0.0.0.0:") {
			return nil, &net.DNSError{Name: address, IsNotFound: true}
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	b.Images = b.images(t, change)
	return b
}

// images returns a new Images, as after a restart of the agent.
func (b *bench) images(t *testing.T, change func(*Config)) *Images {
	cfg := Config{
		Store: b.store, Platform: "linux/amd64", Metrics: measure.Discard(), Local: named(t, "allow"),
		Log: slog.New(slog.NewTextHandler(b.log, &slog.HandlerOptions{Level: slog.LevelDebug})),
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			return b.dial(ctx, network, address)
		},
	}
	if change != nil {
		change(&cfg)
	}
	i := New(cfg)
	t.Cleanup(i.close)
	return i
}

// named returns the result of the setting local_images.
func named(t testing.TB, entries ...string) localimage.Names {
	t.Helper()
	names, err := localimage.Parse(entries)
	if err != nil {
		t.Fatal(err)
	}
	return names
}

func (b *bench) push(t *testing.T, repo, tag string) (digest string) {
	t.Helper()
	digest, err := b.reg.Push(repo, tag, registry.Image{Files: map[string][]byte{"/hello": []byte(repo + tag)}})
	if err != nil {
		t.Fatal(err)
	}
	return digest
}

func (b *bench) ensure(t *testing.T, owner, ref string, auth *task.RegistryAuth) (runtime.Image, error) {
	t.Helper()
	return b.Ensure(t.Context(), Request{Ref: ref, Owner: owner, Auth: auth, Task: "t"})
}

// mustEnsure requests the image ref, and checks that the result has the given digest.
func (b *bench) mustEnsure(t *testing.T, owner, ref string, auth *task.RegistryAuth, digest string) {
	t.Helper()
	img, err := b.ensure(t, owner, ref, auth)
	if err != nil {
		t.Errorf("%s for %s: %v", ref, owner, err)
	} else if img.Digest != digest || img.ID == "" {
		t.Errorf("got image %+v, want digest %s", img, digest)
	}
}

// wantFailure checks that err is a *runtime.Failure with the given outcome, and that its Reason contains all of the
// given strings. It also checks that the error's text does not reveal the password.
func wantFailure(t *testing.T, err error, want task.Outcome, says ...string) {
	t.Helper()
	var f *runtime.Failure
	if !errors.As(err, &f) || f.Outcome != want {
		t.Errorf("got error %v, want a failure %s", err, want)
		return
	}
	for _, word := range says {
		if !strings.Contains(f.Reason, word) {
			t.Errorf("got reason %q, want %q in it", f.Reason, word)
		}
	}
	if strings.Contains(err.Error(), secret) {
		t.Errorf("got the password in %q", err)
	}
}

// wantBlame checks that err is an image_unavailable failure that blames the expected party, such as the node or the
// registry. The failure's reason must contain each of the given strings, and the error must not reveal the password.
func wantBlame(t *testing.T, err error, want task.Blame, says ...string) {
	t.Helper()
	wantFailure(t, err, task.ImageUnavailable, says...)
	if f, ok := errors.AsType[*runtime.Failure](err); ok && f.Blame != want {
		t.Errorf("got the blame %q for %v, want %q", f.Blame, err, want)
	}
}
