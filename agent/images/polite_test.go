package images

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/test/fake/layers"
	"ecs/test/fake/registry"
)

// noise returns bytes that can't be compressed.
func noise(size int, seed byte) []byte {
	bytes := make([]byte, size)
	rand.NewChaCha8([32]byte{seed}).Read(bytes)
	return bytes
}

func TestAHundredTasksCauseOnePullWithOneToken(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.reg.RequireTokens(401)
		var image registry.Image
		for n := range 20 {
			image.Layers = append(image.Layers, layers.Tar(fmt.Sprint("file", n), nil))
		}
		digest, err := b.reg.Push("app", "1", image)
		if err != nil {
			t.Fatal(err)
		}
		var connections atomic.Int32
		dial := b.dial
		b.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			connections.Add(1)
			return dial(ctx, network, address)
		}
		b.intercept(func(w http.ResponseWriter, req *http.Request) {
			time.Sleep(50 * time.Millisecond)
			b.reg.ServeHTTP(w, req)
		})
		var all sync.WaitGroup
		for range 100 {
			all.Go(func() { b.mustEnsure(t, "o", b.host+"/app:1", alice, digest) })
		}
		all.Wait()
		// The first connection finds out that the registry has no TLS. Eight layers are downloaded at once.
		tokens, pulls := b.reg.Count("GET /token"), b.reg.Count("GET /v2/app/manifests/")
		if tokens != 1 || pulls != 1 || len(b.reg.Requests()) != 26 || connections.Load() > 9 {
			t.Errorf("got %d connections and the requests %v", connections.Load(), b.reg.Requests())
		}
	})
}

func TestAWrongPasswordIsTriedRarely(t *testing.T) {
	// The status is the response to a wrong password. With 200, the token service issues an anonymous token.
	for _, c := range []struct {
		basic, openRoot bool
		status, images  int
	}{
		{false, false, 401, 7}, {false, false, 403, 7}, {false, false, 200, 1},
		{true, false, 401, 7}, {true, false, 403, 7}, {true, true, 401, 1},
	} {
		bubble(t, func(t *testing.T, b *bench) {
			digest := b.push(t, "app0", "1")
			if !c.basic {
				b.reg.RequireTokens(401)
				b.reg.Private("app0", "alice")
			}
			var mu sync.Mutex
			var logins []time.Time
			b.intercept(func(w http.ResponseWriter, req *http.Request) {
				time.Sleep(time.Millisecond)
				_, password, _ := req.BasicAuth()
				status := 200
				if password == wrong.Password {
					mu.Lock()
					logins = append(logins, time.Now())
					mu.Unlock()
					req.Header.Del("Authorization")
					status = c.status
				} else if c.basic && password == "" {
					w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
					status = 401
				}
				if status == 200 || c.openRoot && req.URL.Path == "/v2/" {
					b.reg.ServeHTTP(w, req)
				} else {
					w.WriteHeader(status)
				}
			})
			for range 200 {
				var tasks sync.WaitGroup
				for n := range c.images {
					tasks.Go(func() {
						_, err := b.ensure(t, "o", fmt.Sprintf("%s/app%d:1", b.host, n), wrong)
						wantFailure(t, err, task.ImageDenied)
					})
				}
				tasks.Wait()
				time.Sleep(time.Second)
			}
			for n := 3; n < len(logins); n++ {
				if logins[n].Sub(logins[n-3]) < time.Minute {
					t.Fatalf("%+v: got four logins within a minute, among %v", c, logins)
				}
			}
			b.mustEnsure(t, "o", b.host+"/app0:1", alice, digest)
		})
	}
}

func TestARefusedRepositoryDoesNotStopTheOthers(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.reg.RequireTokens(401)
		b.intercept(func(w http.ResponseWriter, req *http.Request) {
			if req.FormValue("scope") == "repository:closed:pull" {
				w.WriteHeader(http.StatusUnauthorized)
				return
			}
			b.reg.ServeHTTP(w, req)
		})
		_, err := b.ensure(t, "o", b.host+"/closed:1", alice)
		wantFailure(t, err, task.ImageDenied)
		b.mustEnsure(t, "o", b.host+"/open:1", alice, b.push(t, "open", "1"))
	})
}

func TestAnUnusableImageIsPulledOnceAndANewOneWorksAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		if _, err := b.reg.Push("app", "1", registry.Image{Platform: "linux/arm64"}); err != nil {
			t.Fatal(err)
		}
		for range 50 {
			_, err := b.ensure(t, "o", b.host+"/app:1", nil)
			wantFailure(t, err, task.ImageInvalid, "linux/arm64")
			time.Sleep(time.Minute - time.Second)
		}
		if n := b.reg.Count("GET "); n != 2 {
			t.Errorf("got %d downloads, want the manifest and the configuration", n)
		}
		_, err := b.ensure(t, "o", b.host+"/app:1", nil)
		wantFailure(t, err, task.ImageInvalid)
		b.mustEnsure(t, "o", b.host+"/app:1", nil, b.push(t, "app", "1"))
	})
}

func TestAMissingImageWorksOnceItIsPushedButABatchDoesNotFloodTheRegistry(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		for range 3 {
			_, err := b.ensure(t, "o", b.host+"/app:1", nil)
			wantFailure(t, err, task.ImageNotFound)
		}
		b.mustEnsure(t, "o", b.host+"/app:1", nil, b.push(t, "app", "1"))
		for range 600 {
			_, err := b.ensure(t, "o", b.host+"/app:2", nil)
			wantFailure(t, err, task.ImageNotFound)
			time.Sleep(100 * time.Millisecond)
		}
		if n := b.reg.Count("HEAD /v2/app/manifests/2"); n > 12 {
			t.Errorf("got %d checks for 600 tasks in a minute", n)
		}
	})
}

func TestTheRegistryIsAskedForALayerThatAMirrorHasCorrupted(t *testing.T) {
	for _, size := range []int{100, 1 << 20} {
		b := newBench(t, func(c *Config) { c.Insecure = []string{"docker.io"} })
		mirror := registry.New()
		image := registry.Image{Files: map[string][]byte{"/a": noise(size, 1)}}
		digest, _ := b.reg.Push("team/app", "1", image)
		if _, err := mirror.Push("team/app", "1", image); err != nil {
			t.Fatal(err)
		}
		mirror.Fail("", registry.Corrupt, 0)
		b.store.Settings.Mirrors = []string{"http://mirror.test"}
		b.route(map[string]string{"registry-1.docker.io:80": b.host, "mirror.test:80": serve(t, mirror, nil)})
		b.mustEnsure(t, "o", "team/app:1", nil, digest)
	}
}

func TestDockerHubsRateLimitGetsAdviceThatHelps(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.host = "docker.io"
		b.restart(t)
		b.reg.Fail("", registry.TooMany, 0)
		_, err := b.ensure(t, "o", "alpine:3", nil)
		wantBlame(t, err, task.BlameSource, "ecsctl images push", "mirror")
	})
}
