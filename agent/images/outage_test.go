package images

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/test/fake/registry"
)

// asTask simulates the attempts of one task. It requests an image, and repeats the request whenever it fails because
// the registry is down. All requests share a pull timeout of five minutes. asTask returns the duration of the longest
// request.
func (b *bench) asTask(t *testing.T, ref string) (longest time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	for attempt := 1; ; attempt++ {
		began := time.Now()
		_, err := b.Ensure(ctx, Request{Ref: ref, Owner: "o", Task: "t", WaitLonger: attempt > 2})
		longest = max(longest, time.Since(began))
		if err == nil {
			return longest
		}
		wantBlame(t, err, task.BlameSource, b.host)
		if t.Failed() {
			return longest
		}
		time.Sleep(time.Second)
	}
}

// sendHalf sends the first half of the registry's response, sleeps for the given duration, and then sends the rest. It
// returns early if the client hangs up.
func (b *bench) sendHalf(w http.ResponseWriter, req *http.Request, pause time.Duration) {
	whole := httptest.NewRecorder()
	b.reg.ServeHTTP(whole, req)
	w.Header().Set("Content-Length", fmt.Sprint(whole.Body.Len()))
	w.WriteHeader(whole.Code)
	w.Write(whole.Body.Next(whole.Body.Len() / 2))
	http.NewResponseController(w).Flush()
	if wait.Sleep(req.Context(), pause) == nil {
		w.Write(whole.Body.Bytes())
	}
}

func TestSlowRegistriesAreWaitedFor(t *testing.T) {
	type server = func(b *bench, w http.ResponseWriter, req *http.Request, nthLayer int32)
	for name, c := range map[string]struct {
		serve           server
		within, longest time.Duration
	}{
		"each manifest takes 25 s": {func(b *bench, w http.ResponseWriter, req *http.Request, _ int32) {
			if isBlob(req) || wait.Sleep(req.Context(), 25*time.Second) == nil {
				b.reg.ServeHTTP(w, req)
			}
		}, 55 * time.Second, 40 * time.Second},
		"the first byte of a layer takes 70 s": {func(b *bench, w http.ResponseWriter, req *http.Request, nth int32) {
			if nth == 0 || wait.Sleep(req.Context(), 70*time.Second) == nil {
				b.reg.ServeHTTP(w, req)
			}
		}, 71 * time.Second, 61 * time.Second},
		"one request gets no response": {func(b *bench, w http.ResponseWriter, req *http.Request, nth int32) {
			if nth != 1 || wait.Sleep(req.Context(), time.Hour) == nil {
				b.reg.ServeHTTP(w, req)
			}
		}, 9 * time.Second, 9 * time.Second},
		"one connection goes silent within a layer": {func(
			b *bench, w http.ResponseWriter, req *http.Request, nth int32,
		) {
			if nth == 1 {
				b.sendHalf(w, req, time.Hour)
			} else {
				b.reg.ServeHTTP(w, req)
			}
		}, 16 * time.Second, 16 * time.Second},
		"each layer pauses for 75 s, and Range is ignored": {func(
			b *bench, w http.ResponseWriter, req *http.Request, nth int32,
		) {
			req.Header.Del("Range")
			if nth > 0 {
				b.sendHalf(w, req, 75*time.Second)
			} else {
				b.reg.ServeHTTP(w, req)
			}
		}, 190 * time.Second, 2 * time.Minute},
		"a layer gets 503 with Retry-After": {func(b *bench, w http.ResponseWriter, req *http.Request, nth int32) {
			if nth == 1 {
				w.Header().Set("Retry-After", "30")
				w.WriteHeader(http.StatusServiceUnavailable)
			} else {
				b.reg.ServeHTTP(w, req)
			}
		}, 39 * time.Second, 5 * time.Second},
		"a maintenance page replaces a layer": {func(b *bench, w http.ResponseWriter, req *http.Request, nth int32) {
			if nth > 0 && nth < 7 {
				fmt.Fprint(w, "<html>back soon</html>")
			} else {
				b.reg.ServeHTTP(w, req)
			}
		}, 40 * time.Second, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *bench) {
				b.pushOnBase(t, "app", "top")
				var requests atomic.Int32
				b.intercept(func(w http.ResponseWriter, req *http.Request) {
					nthLayer := int32(0)
					if b.isLarge(req) {
						nthLayer = requests.Add(1)
					}
					c.serve(b, w, req, nthLayer)
				})
				began := time.Now()
				longest := b.asTask(t, b.host+"/app:1")
				if took := time.Since(began); took > c.within || longest > c.longest {
					t.Errorf("the image took %s and one attempt %s, want at most %s and %s",
						took, longest, c.within, c.longest)
				}
			})
		})
	}
}

// isLarge reports whether req is for a blob of more than 1 MiB, such as the base layer that pushOnBase pushes.
func (b *bench) isLarge(req *http.Request) bool {
	whole, got := req.Clone(req.Context()), httptest.NewRecorder()
	whole.Header.Del("Range")
	b.reg.ServeHTTP(got, whole)
	return got.Body.Len() > 1<<20
}

func TestRetryAfterIsObeyedByOneOwnerAndWithJitter(t *testing.T) {
	returns := map[time.Duration]bool{}
	for range 5 {
		bubble(t, func(t *testing.T, b *bench) {
			b.push(t, "app", "1")
			began := time.Now()
			var requests atomic.Int32
			b.intercept(func(w http.ResponseWriter, _ *http.Request) {
				requests.Add(1)
				w.Header().Set("Retry-After", "40")
				w.WriteHeader(http.StatusTooManyRequests)
			})
			for requests.Load() < 2 {
				asked := time.Now()
				_, err := b.ensure(t, "o", b.host+"/app:1", nil)
				wantBlame(t, err, task.BlameSource, "rate limit", "wait 40s")
				if time.Since(asked) > 5*time.Second {
					t.Fatalf("a task has occupied the node for %s", time.Since(asked))
				}
				time.Sleep(100 * time.Millisecond)
			}
			if waited := time.Since(began); waited < 40*time.Second || waited > 51*time.Second {
				t.Errorf("the second request came after %s, want 40 to 50 s", waited)
			}
			returns[time.Since(began)] = true

			b.front.Store(nil)
			if _, err := b.ensure(t, "another", b.host+"/app:1", nil); err != nil {
				t.Errorf("another owner got %v", err)
			}
		})
	}
	if len(returns) < 4 {
		t.Errorf("five nodes returned after %v, want different times", returns)
	}
}

func TestASilentRegistryIsLeftSoon(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.push(t, "app", "1")
		b.reg.Fail("", registry.Stall, 0)
		began := time.Now()
		_, err := b.ensure(t, "o", b.host+"/app:1", nil)
		wantBlame(t, err, task.BlameSource, "no data for 10s")
		if time.Since(began) > 11*time.Second {
			t.Errorf("got the failure after %s, want it after 10 s", time.Since(began))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = b.Ensure(ctx, Request{Ref: b.host + "/app:1", Owner: "o"})
		wantFailure(t, err, task.PullTimedOut, "timeouts.pull", b.host)
	})
}

func TestAFailureOfDNSIsAnOutageUnlessTheNameNeverExisted(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		working := b.dial
		fail := func(err *net.DNSError) {
			b.dial = func(context.Context, string, string) (net.Conn, error) { return nil, err }
			b.restart(t)
		}
		fail(&net.DNSError{IsNotFound: true})
		began := time.Now()
		_, err := b.ensure(t, "o", b.host+"/app:1", nil)
		wantBlame(t, err, "", "no host has this name")
		if time.Since(began) > 0 {
			t.Errorf("a misspelt name took %s", time.Since(began))
		}
		fail(&net.DNSError{IsTemporary: true})
		_, err = b.ensure(t, "o", b.host+"/app:1", nil)
		wantBlame(t, err, task.BlameSource, "DNS")

		// A DNS lookup takes about 5 s if the first name server does not answer. The pull must tolerate that delay.
		b.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			time.Sleep(4900 * time.Millisecond)
			return working(ctx, network, address)
		}
		b.mustEnsure(t, "o", b.host+"/app:1", nil, b.push(t, "app", "1"))
		fail(&net.DNSError{IsNotFound: true})
		_, err = b.ensure(t, "o", b.host+"/app:2", nil)
		wantBlame(t, err, task.BlameSource, "DNS")
	})
}

func TestAPullLivesAsLongAsSomebodyWaits(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.push(t, "app", "1")
		b.intercept(func(w http.ResponseWriter, req *http.Request) {
			if !isBlob(req) || wait.Sleep(req.Context(), 7*time.Second) == nil {
				b.reg.ServeHTTP(w, req)
			}
		})
		ask := func(limit time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			_, err := b.Ensure(ctx, Request{Ref: b.host + "/app:1", Owner: "o"})
			return err
		}
		var first sync.WaitGroup
		first.Go(func() { wantFailure(t, ask(10*time.Second), task.PullTimedOut) })
		time.Sleep(time.Second)
		if err := ask(time.Hour); err != nil || b.reg.Count("GET /v2/app/blobs/") != 2 {
			t.Errorf("got %v after the requests %v, want one download", err, b.reg.Requests())
		}
		first.Wait()

		b.store.Prune()
		wantFailure(t, ask(10*time.Second), task.PullTimedOut)
		time.Sleep(time.Minute)
		if b.store.Loads() != 1 {
			t.Error("the download has continued after the deadline of its last caller")
		}
	})
}

func TestPullsAreFewAtOnceAndEachOwnerHasItsOwn(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.intercept(func(w http.ResponseWriter, req *http.Request) {
			if strings.Contains(req.URL.Path, "/slow") && b.isLarge(req) {
				time.Sleep(5 * time.Second)
			}
			b.reg.ServeHTTP(w, req)
		})
		began := time.Now()
		var all sync.WaitGroup
		for n := range 6 {
			digest := b.pushLarge(t, fmt.Sprint("slow", n), byte(n))
			all.Go(func() { b.mustEnsure(t, "ann", fmt.Sprintf("%s/slow%d:1", b.host, n), nil, digest) })
		}
		time.Sleep(time.Second)
		b.mustEnsure(t, "bob", b.host+"/quick:1", nil, b.push(t, "quick", "1"))
		other := time.Since(began)
		all.Wait()
		if other != time.Second || time.Since(began) != 15*time.Second {
			t.Errorf("another owner was served after %s and six pulls after %s, want 1 s and 15 s",
				other, time.Since(began))
		}
	})
}

func (b *bench) pushLarge(t *testing.T, repo string, seed byte) (digest string) {
	digest, err := b.reg.Push(repo, "1", registry.Image{Files: map[string][]byte{"/a": noise(1<<20+1, seed)}})
	if err != nil {
		t.Fatal(err)
	}
	return digest
}

func TestADownloadDoesNotWaitForAFailingOneWithTheSameBase(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.intercept(func(w http.ResponseWriter, req *http.Request) {
			if strings.Contains(req.URL.Path, "/bad") && b.isLarge(req) {
				w.WriteHeader(http.StatusBadGateway)
			} else {
				b.reg.ServeHTTP(w, req)
			}
		})
		began := time.Now()
		for _, repo := range []string{"bad1", "bad2"} {
			b.pushOnBase(t, repo, repo)
			_, err := b.ensure(t, "o", b.host+"/"+repo+":1", nil)
			wantBlame(t, err, task.BlameSource, "502")
		}
		b.mustEnsure(t, "o", b.host+"/good:1", nil, b.pushOnBase(t, "good", "top"))
		if time.Since(began) > 10*time.Second {
			t.Errorf("three tasks took %s, want at most 5 s for each failure", time.Since(began))
		}
	})
}

func TestAnOutageDoesNotUseUpTheShortPullTimeoutOfAnItem(t *testing.T) {
	item := task.ID(strings.Repeat("0", task.BatchIDLength) + "-1")
	for _, fault := range []registry.Fault{registry.Stall, registry.Broken} {
		bubble(t, func(t *testing.T, b *bench) {
			b.reg.Fail("", fault, 0)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := b.Ensure(ctx, Request{Ref: b.host + "/app:1", Owner: "o", Task: item})
			wantBlame(t, err, task.BlameSource)
		})
	}
}
