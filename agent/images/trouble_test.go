package images

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/test/fake/registry"
)

func TestPassingTroubleIsRetried(t *testing.T) {
	t.Parallel()
	for _, kind := range []registry.Fault{registry.TooMany, registry.Broken, registry.HangUp} {
		bubble(t, func(t *testing.T, b *bench) {
			digest := b.push(t, "team/app", "1")
			b.reg.Fail("team/app", kind, 2)
			b.mustEnsure(t, "o", b.host+"/team/app:1", nil, digest)
		})
	}
}

func TestTroubleThatStaysIsUnavailable(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		kind registry.Fault
		says string
	}{{registry.TooMany, "429"}, {registry.Broken, "500"}, {registry.HangUp, "the connection broke"}} {
		bubble(t, func(t *testing.T, b *bench) {
			b.push(t, "team/app", "1")
			b.reg.Fail("", c.kind, 0)
			began := time.Now()
			_, err := b.ensure(t, "o", b.host+"/team/app:1", nil)
			wantBlame(t, err, task.BlameSource, c.says, b.host)
			if took := time.Since(began); took > 5*time.Second {
				t.Errorf("got the answer after %s, want it within 5 s", took)
			}
		})
	}
}

func TestAnUnreachableRegistryIsToldWithinSeconds(t *testing.T) {
	t.Parallel()
	b := newBench(t, nil)
	b.close()
	for host, blame := range map[string]task.Blame{b.host: task.BlameAddress, "no-such-host.invalid": ""} {
		ref := host + "/team/app:1"
		t.Run(ref, func(t *testing.T) {
			began := time.Now()
			_, err := b.ensure(t, "o", ref, alice)
			wantBlame(t, err, blame, ref)
			if took := time.Since(began); took > 6*time.Second {
				t.Errorf("got the answer after %s, want it within 6 s", took)
			}
		})
	}
}

func TestARegistryThatIsNoneIsNotAMissingImage(t *testing.T) {
	t.Parallel()
	b := newBench(t, nil)
	b.push(t, "team/app", "1")
	b.reg.Fail("", registry.NotARegistry, 0)
	_, err := b.ensure(t, "o", b.host+"/team/app:1", nil)
	wantFailure(t, err, task.ImageUnavailable, "no registry responds there")
	if strings.Contains(err.Error(), "internal page") {
		t.Errorf("got the content of a web page in %q", err)
	}
}

// A task must not learn from the answer which ports of this machine or its network are open.
func TestOpenAndClosedPortsOfPrivateAddressesLookAlike(t *testing.T) {
	t.Parallel()
	b := newBench(t, nil)
	reason := func(host string) string {
		_, err := b.ensure(t, "o", host+"/team/app:1", nil)
		var f *runtime.Failure
		if !errors.As(err, &f) {
			return fmt.Sprint(host, err)
		}
		return string(f.Blame) + strings.ReplaceAll(f.Reason, host, "HOST")
	}
	serve := func(handler http.HandlerFunc) string {
		s := httptest.NewServer(handler)
		t.Cleanup(s.Close)
		return s.Listener.Addr().String()
	}
	gone := httptest.NewServer(nil)
	closed := gone.Listener.Addr().String()
	gone.Close()
	want := reason(closed)
	var all sync.WaitGroup
	for name, handler := range map[string]http.HandlerFunc{
		"a page for everything": func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>hello</html>") },
		"no such page":          http.NotFound,
		"a password":            func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) },
		"an error":              func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) },
		"not HTTP": func(w http.ResponseWriter, _ *http.Request) {
			conn, _, err := http.NewResponseController(w).Hijack()
			if err != nil {
				t.Error(err)
				return
			}
			fmt.Fprint(conn, "220 mail.example ESMTP\r\n")
			conn.Close()
		},
	} {
		all.Go(func() {
			if got := reason(serve(handler)); got != want {
				t.Errorf("%s: got %q, and %q from a closed port", name, got, want)
			}
		})
	}
	all.Wait()
}

func TestARegistryWithoutHeadIsAskedByGet(t *testing.T) {
	t.Parallel()
	b := newBench(t, nil)
	digest := b.push(t, "team/app", "1")
	b.reg.Fail("team/app", registry.NoHead, 0)
	b.mustEnsure(t, "o", b.host+"/team/app:1", nil, digest)
}

func TestImagesForOthersOrTooLargeAreRefusedBeforeThePull(t *testing.T) {
	t.Parallel()
	b := newBench(t, func(c *Config) { c.MaxBytes = 100_000 })
	push := func(tag string, images ...registry.Image) string {
		digest, err := b.reg.PushIndex("team/app", tag, images...)
		if err != nil {
			t.Fatal(err)
		}
		return digest
	}
	arm := registry.Image{Platform: "linux/arm64", Files: map[string][]byte{"/a": {1}}}
	amd := registry.Image{Platform: "linux/amd64", Files: map[string][]byte{"/a": {2}}}
	large := registry.Image{Platform: "linux/amd64", Files: map[string][]byte{"/a": noise(200_000, 1)}}
	push("arm", arm)
	digest := push("both", arm, amd)
	push("large", arm, large)

	_, err := b.ensure(t, "o", b.host+"/team/app:arm", nil)
	wantFailure(t, err, task.ImageInvalid, "linux/amd64", "linux/arm64")
	_, err = b.ensure(t, "o", b.host+"/team/app:large", nil)
	wantFailure(t, err, task.ImageInvalid, "larger")
	if b.store.Loads() != 0 {
		t.Errorf("got pulls %v, want none", b.store.Names())
	}
	b.mustEnsure(t, "o", b.host+"/team/app:both", nil, digest)
}

func TestAnImageWithoutAnIndexIsRefusedOnAnotherPlatform(t *testing.T) {
	t.Parallel()
	b := newBench(t, func(c *Config) { c.Platform = "linux/arm64/v8" })
	b.push(t, "team/app", "1")
	_, err := b.ensure(t, "o", b.host+"/team/app:1", nil)
	wantFailure(t, err, task.ImageInvalid, "linux/amd64", "linux/arm64")
}

func TestTheEnginesOwnTroubleIsNotTheRegistrys(t *testing.T) {
	t.Parallel()
	b := newBench(t, nil)
	b.push(t, "team/app", "1")
	b.store.broken = errors.New("engine is on fire")
	_, err := b.ensure(t, "o", b.host+"/team/app:1", nil)
	var f *runtime.Failure
	if !errors.Is(err, b.store.broken) || errors.As(err, &f) {
		t.Errorf("got %v, want the engine's error and no failure", err)
	}
}
