package images

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/telemetry/measure"
	"ecs/test/fake/registry"
)

// store is an image store in memory.
type store struct {
	mu     sync.Mutex
	images map[string]runtime.StoredImage
	tags   []string
	pulls  []string
	asked  []string
	// onPull, if set, replaces a successful pull.
	onPull func(ctx context.Context, ref string, auth *task.RegistryAuth, progress func(int64, int64)) error
	broken error
	busy   map[string]bool // images that a container uses
	engine runtime.PullSettings
}

func newStore() *store { return &store{images: map[string]runtime.StoredImage{}} }

func (s *store) Inspect(_ context.Context, ref string) (runtime.StoredImage, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked = append(s.asked, ref)
	if s.broken != nil {
		return runtime.StoredImage{}, s.broken
	}
	img, ok := s.images[ref]
	if !ok {
		return runtime.StoredImage{}, runtime.ErrNoImage
	}
	return img, nil
}

func (s *store) Pull(ctx context.Context, ref string, auth *task.RegistryAuth, progress func(int64, int64)) error {
	s.mu.Lock()
	s.pulls = append(s.pulls, ref)
	onPull := s.onPull
	s.mu.Unlock()
	if onPull != nil {
		if err := onPull(ctx, ref, auth, progress); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.images[ref] = runtime.StoredImage{ID: "sha256:id-of-" + ref, Platform: "linux/amd64"}
	return nil
}

func (s *store) Remove(_ context.Context, ref string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.busy[ref] {
		return runtime.ErrImageInUse
	}
	delete(s.images, ref)
	return nil
}

func (s *store) List(context.Context) ([]string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tags, s.broken
}

func (s *store) PullSettings(context.Context) (runtime.PullSettings, error) { return s.engine, nil }

func (s *store) Holds(_ context.Context, repository string) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ref := range s.images {
		if strings.HasPrefix(ref, repository+"@") {
			return true, nil
		}
	}
	return false, s.broken
}

func (s *store) pulled() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.pulls)
}

// bench is a registry, an image store and the Images between them.
type bench struct {
	reg   *registry.Registry
	host  string
	close func() // ends the registry
	store *store
	log   *bytes.Buffer
	dial  func(context.Context, string, string) (net.Conn, error) // within synctest
	*Images
}

const secret = "hunter2-s3cret"

var (
	alice = &task.RegistryAuth{Username: "alice", Password: secret}
	bob   = &task.RegistryAuth{Username: "bob", Password: "bobs-own"}
	wrong = &task.RegistryAuth{Username: "alice", Password: "wrong-" + secret}
)

// newBench starts a registry on a loopback port. change may modify the configuration.
func newBench(t *testing.T, change func(*Config)) *bench {
	t.Helper()
	reg := registry.New()
	reg.AddUser("alice", secret)
	reg.AddUser("bob", "bobs-own")
	server, err := reg.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := &bench{reg: reg, host: server.Host(), store: newStore(), log: &bytes.Buffer{}}
	b.close = sync.OnceFunc(func() {
		if err := server.Close(); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(b.close)
	b.Images = b.images(t, change)
	return b
}

func (b *bench) images(t *testing.T, change func(*Config)) *Images {
	cfg := Config{
		Store: b.store, Platform: "linux/amd64", Metrics: measure.Discard(),
		Log: slog.New(slog.NewTextHandler(b.log, &slog.HandlerOptions{Level: slog.LevelDebug})),
	}
	if change != nil {
		change(&cfg)
	}
	return New(cfg)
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
	return b.Ensure(t.Context(), Request{Ref: ref, Owner: owner, Auth: auth})
}

// mustEnsure expects the image with that digest.
func (b *bench) mustEnsure(t *testing.T, owner, ref string, auth *task.RegistryAuth, digest string) {
	t.Helper()
	img, err := b.ensure(t, owner, ref, auth)
	if err != nil {
		t.Errorf("%s for %s: %v", ref, owner, err)
	} else if img.Digest != digest || img.ID == "" {
		t.Errorf("got image %+v, want digest %s", img, digest)
	}
}

// wantFailure expects a failure with that outcome, whose text contains every given word
// and no password.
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

// awaitChecks waits until the registry has received n checks.
func (b *bench) awaitChecks(t *testing.T, n int) {
	t.Helper()
	for deadline := time.Now().Add(10 * time.Second); b.reg.Count("HEAD ") < n; {
		if time.Now().After(deadline) {
			t.Errorf("got %d checks in 10 s, want %d", b.reg.Count("HEAD "), n)
			return
		}
		time.Sleep(time.Millisecond)
	}
}
