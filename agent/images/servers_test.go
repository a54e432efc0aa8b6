package images

import (
	"context"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/test/fake/registry"
)

// In a synctest bubble, all host names lead to the test's server, which tells them apart by the Host header.

func TestARepairedTokenServiceIsUsed(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.reg.RequireTokens(401)
		digest := b.push(t, "app", "1")
		b.intercept(func(w http.ResponseWriter, req *http.Request) {
			if req.Host == "old.test" {
				http.NotFound(w, req)
				return
			}
			req.Host = "old.test" // The registry then names old.test as its token service in its 401 response.
			b.reg.ServeHTTP(w, req)
		})
		_, err := b.ensure(t, "o", b.host+"/app:1", nil)
		wantFailure(t, err, task.ImageUnavailable)
		b.intercept(func(w http.ResponseWriter, req *http.Request) {
			if req.Host != "old.test" {
				b.reg.ServeHTTP(w, req)
			}
		})
		b.mustEnsure(t, "o", b.host+"/app:1", nil, digest)
	})
}

func TestARedirectToAnotherRegistryGetsAnAnonymousToken(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.reg.RequireTokens(401)
		b.intercept(func(w http.ResponseWriter, req *http.Request) {
			if _, _, named := req.BasicAuth(); named {
				t.Errorf("%s got a password", req.Host)
			}
			if req.Host == b.host {
				http.Redirect(w, req, "http://real.test"+req.URL.Path, http.StatusTemporaryRedirect)
				return
			}
			b.reg.ServeHTTP(w, req)
		})
		b.mustEnsure(t, "o", b.host+"/app:1", alice, b.push(t, "app", "1"))
		if n := b.reg.Count("GET /token"); n != 1 {
			t.Errorf("got %d requests for a token, want 1", n)
		}
	})
}

func TestAGatewayWithoutItsRegistryIsAnOutage(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		digest := b.push(t, "app", "1")
		b.mustEnsure(t, "o", b.host+"/app:1", nil, digest)
		b.intercept(http.NotFound)
		time.Sleep(PermissionTTL)
		b.mustEnsure(t, "o", b.host+"/app:1", nil, digest)
		_, err := b.ensure(t, "o", b.host+"/app:2", nil)
		wantBlame(t, err, task.BlameSource, "404")
	})
}

func TestARepeatedRequestDoesNotSpoilASlowOne(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		var open atomic.Int32
		b.intercept(func(w http.ResponseWriter, req *http.Request) {
			defer open.Add(-1)
			if open.Add(1) > 1 {
				w.WriteHeader(http.StatusTooManyRequests)
			} else if !isBlob(req) || wait.Sleep(req.Context(), 20*time.Second) == nil {
				b.reg.ServeHTTP(w, req)
			}
		})
		b.mustEnsure(t, "o", b.host+"/app:1", nil, b.push(t, "app", "1"))
	})
}

func TestASlowMirrorIsUsedOnlyIfTheRegistryCannotBeReached(t *testing.T) {
	for _, direct := range []bool{false, true} {
		bubble(t, func(t *testing.T, b *bench) {
			b.host = "docker.io"
			b.restart(t)
			b.store.Settings.Mirrors = []string{"http://mirror.test"}
			dial := b.dial
			b.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				if !direct && !strings.HasPrefix(address, "mirror.test") {
					return nil, &net.DNSError{IsNotFound: true}
				}
				return dial(ctx, network, address)
			}
			delay, within := 9*time.Second, time.Minute
			if direct {
				delay, within = time.Hour, 20*time.Second
				b.reg.Fail("", registry.Broken, 2)
			}
			b.intercept(func(w http.ResponseWriter, req *http.Request) {
				if req.Host != "mirror.test" || wait.Sleep(req.Context(), delay) == nil {
					b.reg.ServeHTTP(w, req)
				}
			})
			b.push(t, "team/app", "1")
			began := time.Now()
			b.asTask(t, "docker.io/team/app:1")
			if time.Since(began) > within {
				t.Errorf("with a direct route %v: the image took %s, want at most %s",
					direct, time.Since(began), within)
			}
		})
	}
}

func TestAWrongPlatformCostsOnePullWhereHeadIsRefused(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		if _, err := b.reg.Push("app", "1", registry.Image{Platform: "linux/arm64"}); err != nil {
			t.Fatal(err)
		}
		b.reg.Fail("", registry.NoHead, 0)
		for range 20 {
			_, err := b.ensure(t, "o", b.host+"/app:1", nil)
			wantFailure(t, err, task.ImageInvalid)
		}
		if n := b.reg.Count("GET /v2/app/manifests/"); n != 1 {
			t.Errorf("got %d pulls, want 1", n)
		}
	})
}

// ECR Public responds to an expired token with status 400.
func TestATokenThatExpiresEarlyIsRenewed(t *testing.T) {
	for _, status := range []int{http.StatusUnauthorized, http.StatusBadRequest} {
		bubble(t, func(t *testing.T, b *bench) {
			b.reg.RequireTokens(401)
			var expired atomic.Value
			b.intercept(func(w http.ResponseWriter, req *http.Request) {
				token := req.Header.Get("Authorization")
				if isBlob(req) && (expired.CompareAndSwap(nil, token) || expired.Load() == token) {
					w.WriteHeader(status)
					return
				}
				b.reg.ServeHTTP(w, req)
			})
			b.mustEnsure(t, "o", b.host+"/app:1", alice, b.push(t, "app", "1"))
		})
	}
}
