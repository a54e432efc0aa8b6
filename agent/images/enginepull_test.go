package images

import (
	"context"
	"strings"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/localimage"
	"ecs/internal/task"
)

// proxiedStore fakes a Docker engine that reaches registries through a proxy with a password. Docker does not reveal
// that password, so the agent can't use the proxy, and has to let the engine contact the registries.
type proxiedStore struct {
	*store
	resolves int
	onPull   func(ctx context.Context, progress func(arrived, size int64)) error
}

var proxiedDigest = "sha256:" + strings.Repeat("ab", 32)

func (s *proxiedStore) Resolve(_ context.Context, _ string, auth *task.RegistryAuth) (string, error) {
	if s.resolves++; auth == wrong {
		return "", &runtime.Failure{Outcome: task.ImageDenied}
	}
	return proxiedDigest, nil
}

func (s *proxiedStore) Pull(ctx context.Context, name string, _ *task.RegistryAuth, progress func(int64, int64)) error {
	err := s.onPull(ctx, progress)
	if err == nil {
		s.Put(name, runtime.NodeImage{ID: "sha256:pulled"})
	}
	return err
}

func behindAProxy(t *testing.T, do func(t *testing.T, b *bench, engine *proxiedStore)) {
	for _, name := range []string{"HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"} {
		t.Setenv(name, "")
	}
	bubble(t, func(t *testing.T, b *bench) {
		b.store.Settings = runtime.PullSettings{HTTPSProxy: "http://xxxxx:xxxxx@proxy.test", NoProxy: b.host}
		engine := &proxiedStore{store: b.store, onPull: func(context.Context, func(int64, int64)) error { return nil }}
		b.Images = b.images(t, func(c *Config) {
			c.Store = engine
			c.Insecure = []string{b.host}
			c.MaxBytes = 1 << 20
		})
		do(t, b, engine)
	})
}

func TestTheEngineAsksARegistryThatOnlyItReaches(t *testing.T) {
	behindAProxy(t, func(t *testing.T, b *bench, engine *proxiedStore) {
		b.mustEnsure(t, "o", "far.test/app:1", alice, proxiedDigest)
		for range 5 {
			_, err := b.ensure(t, "o", "far.test/app:1", wrong)
			wantFailure(t, err, task.ImageDenied, "registry_auth")
		}
		b.mustEnsure(t, "o", b.host+"/app:1", nil, b.push(t, "app", "1"))
		if engine.resolves != 2 || b.store.Loads() != 1 {
			t.Errorf("got %d logins by the engine and %d loads, want one login for each password, and a load of the "+
				"image that needs no proxy", engine.resolves, b.store.Loads())
		}
	})
}

func TestTheEnginesOwnPullHasLimits(t *testing.T) {
	behindAProxy(t, func(t *testing.T, b *bench, engine *proxiedStore) {
		engine.onPull = func(ctx context.Context, progress func(int64, int64)) error {
			progress(0, 1<<20+1)
			return ctx.Err()
		}
		_, err := b.ensure(t, "o", "far.test/large:1", nil)
		wantFailure(t, err, task.ImageInvalid, "larger than the 1 MiB")

		engine.onPull = func(ctx context.Context, progress func(int64, int64)) error {
			for range 5 { // The pull is slow, but not stalled.
				time.Sleep(50 * time.Second)
				progress(0, 0)
			}
			<-ctx.Done()
			return ctx.Err()
		}
		began := time.Now()
		_, err = b.ensure(t, "o", "far.test/stalls:1", nil)
		wantBlame(t, err, task.BlameSource, "no data for 1m0s")
		if took := time.Since(began); took != 310*time.Second {
			t.Errorf("the pull was given up after %s, want 5m10s", took)
		}
	})
}

func TestAnImageStaysTheOperatorsIfTheEnginePullsItAgain(t *testing.T) {
	behindAProxy(t, func(t *testing.T, b *bench, engine *proxiedStore) {
		b.Images = b.images(t, func(c *Config) { c.Store, c.Local = engine, localimage.Names{} })
		operators := "far.test/operators@" + proxiedDigest
		b.store.Put(operators, runtime.NodeImage{ID: "sha256:pulled"})
		pulls := 0
		engine.onPull = func(context.Context, func(int64, int64)) error {
			pulls++
			return nil
		}
		for range 2 {
			b.mustEnsure(t, "o", "far.test/operators:1", alice, proxiedDigest)
			b.mustEnsure(t, "o", "far.test/agents:1", alice, proxiedDigest)
		}
		for b.DiskCache().RemoveUnused(t.Context()) {
		}
		if left := b.store.Names(); pulls != 2 || len(left) != 1 || left[0] != operators {
			t.Errorf("got %d pulls and %v left, want one pull of each image, and the operator's left", pulls, left)
		}
	})
}
