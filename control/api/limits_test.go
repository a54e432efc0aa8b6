package api_test

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	httpapi "ecs/control/api"
	"ecs/control/auth"
	"ecs/control/limit"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/telemetry"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/test/fake/apitest"
)

// keysOnly is a replicated state with one key.
type keysOnly struct{ key access.Key }

// fixedState is a replicated state that does not change.
type fixedState struct{ *state.Store }

func (fixedState) Sync(context.Context) error { return nil }

func (fixedState) CaughtUp() bool { return true }

func (k *keysOnly) record(tb testing.TB) auth.Record {
	store := state.NewStore(state.Limits{})
	entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(state.PutKey{Key: k.key}, time.Now())}})
	if err == nil {
		_, err = store.Apply(1, entry)
	}
	if err != nil {
		tb.Fatal(err)
	}
	return fixedState{store}
}

func limited(l limit.Limits) func(*apitest.Config) {
	return func(c *apitest.Config) { c.Policy().Limits = l }
}

// excessOf sends requests until a rate limit is exceeded. On a slow machine that takes
// more of them, but never fewer than the limit allows.
func excessOf(w *apitest.World, path string, code api.Code, limit string, least int) {
	w.T.Helper()
	for i := range 100 * (least + 1) {
		a := w.Do(http.MethodGet, path, "")
		if a.Status == http.StatusOK {
			continue
		}
		if w.Excess(a, code, limit); i < least {
			w.T.Errorf("%s: refused after %d requests, want at least %d accepted", path, i, least)
		}
		return
	}
	w.T.Errorf("%s: limit %s not reached after %d requests", path, limit, 100*(least+1))
}

func TestAKeyHasItsRate(t *testing.T) {
	w := apitest.NewWorld(t, limited(limit.Limits{KeyRate: 5}))
	excessOf(w, "/v2/tasks", api.CodeRateLimited, "key_rate", 5)
	excessOf(w, "/v1.1/_noop", api.CodeRateLimited, "key_rate", 0)
	if a := w.Do(http.MethodGet, "/v2/tasks", "", "Authorization", apitest.Basic(apitest.Bob, "b-secret")); a.Status != http.StatusOK {
		t.Errorf("got %d for another key", a.Status)
	}
}

// One address has many callers behind a NAT or in a build cluster, and a flood without a valid
// key must not lock them out.
func TestAnAddressIsLimitedOnlyWithoutAValidKey(t *testing.T) {
	w := apitest.NewWorld(t, limited(limit.Limits{AddressRate: 1, AddressConcurrency: 1, DocsRate: 2}))
	w.Problem(w.Do(http.MethodGet, "/v2/tasks", "", "Authorization", ""), http.StatusUnauthorized, api.CodeUnauthorized)
	for _, header := range []string{"", apitest.Basic("x", "y"), apitest.Basic(apitest.Alice, "wrong")} {
		apitest.Eventually(t, "the address to be refused", func() bool {
			return w.Do(http.MethodGet, "/v2/tasks", "", "Authorization", header).Status == http.StatusTooManyRequests
		})
	}
	id := w.Submitted(apitest.Hello)
	waits := make(chan int, 5)
	for range cap(waits) {
		go func() {
			a, _ := w.Try(http.MethodGet, "/v2/tasks/"+string(id)+"?wait=30s", "")
			waits <- a.Status
		}()
	}
	apitest.Eventually(t, "alice's requests to wait", func() bool { return len(waits) > 0 || httpapi.InProgress(w.Handler.Handler) == cap(waits) })
	for range 5 {
		if a := w.Do(http.MethodGet, "/v2/tasks", "", "Authorization", apitest.Basic(apitest.Bob, "b-secret")); a.Status != http.StatusOK {
			t.Errorf("got %d %s for bob while alice waits at the same address", a.Status, a.Body)
		}
	}
	w.Finish(w.Start(id), apitest.Exited(0))
	for range cap(waits) {
		if status := <-waits; status != http.StatusOK {
			t.Errorf("got %d from a wait", status)
		}
	}
	excessOf(w, "/docs", api.CodeRateLimited, "docs_rate", 2)
	excessOf(w, "/openapi.yaml", api.CodeRateLimited, "docs_rate", 0)
}

// A program that waits for many tasks at the same time is normal use.
func TestDefaultLimitsAllowHundredsOfWaits(t *testing.T) {
	w := apitest.NewWorld(t, limited(limit.DefaultLimits()))
	id := w.Submitted(apitest.Hello)
	const callers = 150
	waits := make(chan apitest.Answer, callers)
	for range callers {
		go func() {
			a, err := w.Try(http.MethodGet, "/v2/tasks/"+string(id)+"?wait=30s", "")
			if err != nil {
				t.Error(err)
			}
			waits <- a
		}()
	}
	apitest.Eventually(t, "all requests to wait", func() bool {
		return len(waits) > 0 || httpapi.InProgress(w.Handler.Handler) == callers
	})
	w.Finish(w.Start(id), apitest.Exited(0))
	for range callers {
		if a := <-waits; a.Status != http.StatusOK {
			t.Fatalf("got %d %s, want every wait answered", a.Status, a.Body)
		}
	}
}

func TestRequestsInProgressAreBounded(t *testing.T) {
	w := apitest.NewWorld(t, limited(limit.Limits{KeyConcurrency: 2}))
	id := w.Submitted(apitest.Hello)
	waits := make(chan int, 2)
	wait := func() {
		go func() {
			a, _ := w.Try(http.MethodGet, "/v2/tasks/"+string(id)+"?wait=30s", "")
			waits <- a.Status
		}()
	}
	wait()
	wait()
	apitest.Eventually(t, "both requests to wait", func() bool {
		return httpapi.InProgress(w.Handler.Handler) == 2
	})
	w.Excess(w.Do(http.MethodGet, "/v2/tasks", ""), api.CodeRateLimited, "key_concurrency")
	w.Finish(w.Start(id), apitest.Exited(0))
	for range 2 {
		if status := <-waits; status != http.StatusOK {
			t.Errorf("got %d from a wait", status)
		}
	}
	if a := w.Do(http.MethodGet, "/v2/tasks", ""); a.Status != http.StatusOK {
		t.Errorf("got %d afterwards", a.Status)
	}
}

func TestAKeysOwnLimitsComeFirst(t *testing.T) {
	w := apitest.NewWorld(t, limited(limit.Limits{KeyRate: 1, AddressRate: 2, KeyQuota: 1}), apitest.WithKeyring(access.Run))
	putKey(w, "fast", "f", access.Run, access.Limits{Rate: access.NoLimit, Quota: 3})
	putKey(w, "slow", "s", access.Run, access.Limits{})
	as := func(key, secret string) []string { return []string{"Authorization", apitest.Basic(key, secret)} }
	for range 20 {
		if a := w.Do(http.MethodGet, "/v2/tasks", "", as("fast", "f")...); a.Status != http.StatusOK {
			t.Fatalf("got %d %s", a.Status, a.Body)
		}
	}
	w.Do(http.MethodGet, "/v2/tasks", "", as("slow", "s")...)
	a := w.Do(http.MethodGet, "/v2/tasks", "", as("slow", "s")...)
	if a.Status != http.StatusTooManyRequests {
		t.Errorf("got %d, want 429: a key without limits of its own has the default ones", a.Status)
	}
	for range 3 {
		if a := w.Do(http.MethodPost, "/v2/tasks", apitest.Hello, as("fast", "f")...); a.Status != http.StatusAccepted {
			t.Fatalf("got %d %s", a.Status, a.Body)
		}
	}
	w.Excess(w.Do(http.MethodPost, "/v2/tasks", apitest.Hello, as("fast", "f")...), api.CodeQuota, "key_quota")
}

// BenchmarkRefusedGuess measures what it costs to refuse a client that has sent too many
// wrong secrets.
func BenchmarkRefusedGuess(b *testing.B) {
	h := apitest.NewHandler(apitest.Config{Auth: auth.NewKeyring(nil, access.Run, (&keysOnly{access.Key{ID: "good", Role: access.Run, Hash: auth.HashSecret("right")}}).record(b)),
		Sealer: benchSealer{}, Services: apitest.Services{Log: telemetry.NewLogger(io.Discard, slog.LevelInfo)}, Policy: apitest.PolicyWith(limit.DefaultLimits())})
	b.ReportAllocs()
	for b.Loop() {
		r := httptest.NewRequest(http.MethodPost, "/v2/tasks", strings.NewReader("{}"))
		r.SetBasicAuth("good", "wrong")
		h.ServeHTTP(httptest.NewRecorder(), r)
	}
}

type benchSealer struct{}

func (benchSealer) Seal(plain, _ []byte) ([]byte, error) { return plain, nil }

func (benchSealer) Open(sealed, _ []byte) ([]byte, error) { return sealed, nil }

func (benchSealer) MAC(data []byte) []byte { return data }
