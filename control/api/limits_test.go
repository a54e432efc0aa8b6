package api

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/api/limit"
	"ecs/control/auth"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/telemetry"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

// keysOnly is a replicated state with one key.
type keysOnly struct{ key access.Key }

// fixedState is a replicated state that does not change.
type fixedState struct{ *state.Store }

func (fixedState) Sync(context.Context) error { return nil }
func (fixedState) CaughtUp() bool             { return true }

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

// policyWith returns a Config.Policy whose result a test may change.
func policyWith(l Limits) func() *Policy {
	p := &Policy{Limits: l, E2B: DefaultE2B()}
	return func() *Policy { return p }
}

func limited(l Limits) func(*Config) { return func(c *Config) { c.Policy().Limits = l } }

// excess checks that an answer names a limit, and returns the seconds in Retry-After.
func (w *world) excess(a answer, code api.Code, limit string) int {
	w.t.Helper()
	p := w.problem(a, http.StatusTooManyRequests, code)
	seconds, err := strconv.Atoi(a.header.Get("Retry-After"))
	if p.Limit != limit || err != nil || seconds < 1 || p.Detail == "" {
		w.t.Errorf("got limit %q, Retry-After %q, detail %q, want %s", p.Limit, a.header.Get("Retry-After"), p.Detail, limit)
	}
	return seconds
}

// excessOf sends requests until a rate limit is exceeded. On a slow machine that takes
// more of them, but never fewer than the limit allows.
func (w *world) excessOf(path string, code api.Code, limit string, least int) {
	w.t.Helper()
	for i := range 100 * (least + 1) {
		a := w.do(http.MethodGet, path, "")
		if a.status == http.StatusOK {
			continue
		}
		if w.excess(a, code, limit); i < least {
			w.t.Errorf("%s: refused after %d requests, want at least %d accepted", path, i, least)
		}
		return
	}
	w.t.Errorf("%s: limit %s not reached after %d requests", path, limit, 100*(least+1))
}

func TestAKeyHasItsRate(t *testing.T) {
	w := newWorld(t, limited(Limits{KeyRate: 5}))
	w.excessOf("/v2/tasks", api.CodeRateLimited, "key_rate", 5)
	w.excessOf("/v1.1/_noop", api.CodeRateLimited, "key_rate", 0)
	if a := w.do(http.MethodGet, "/v2/tasks", "", "Authorization", basic(bob, "b-secret")); a.status != http.StatusOK {
		t.Errorf("got %d for another key", a.status)
	}
}

// One address has many callers behind a NAT or in a build cluster, and a flood without a valid
// key must not lock them out.
func TestAnAddressIsLimitedOnlyWithoutAValidKey(t *testing.T) {
	w := newWorld(t, limited(Limits{AddressRate: 1, AddressConcurrency: 1, DocsRate: 2}))
	w.problem(w.do(http.MethodGet, "/v2/tasks", "", "Authorization", ""), http.StatusUnauthorized, api.CodeUnauthorized)
	for _, header := range []string{"", basic("x", "y"), basic(alice, "wrong")} {
		eventually(t, "the address to be refused", func() bool {
			return w.do(http.MethodGet, "/v2/tasks", "", "Authorization", header).status == http.StatusTooManyRequests
		})
	}
	id := w.submitted(hello)
	waits := make(chan int, 5)
	for range cap(waits) {
		go func() {
			a, _ := w.try(http.MethodGet, "/v2/tasks/"+string(id)+"?wait=30s", "")
			waits <- a.status
		}()
	}
	eventually(t, "alice's requests to wait", func() bool { return len(waits) > 0 || inProgress(w.handler) == cap(waits) })
	for range 5 {
		if a := w.do(http.MethodGet, "/v2/tasks", "", "Authorization", basic(bob, "b-secret")); a.status != http.StatusOK {
			t.Errorf("got %d %s for bob while alice waits at the same address", a.status, a.body)
		}
	}
	w.finish(w.start(id), exited(0))
	for range cap(waits) {
		if status := <-waits; status != http.StatusOK {
			t.Errorf("got %d from a wait", status)
		}
	}
	w.excessOf("/docs", api.CodeRateLimited, "docs_rate", 2)
	w.excessOf("/openapi.yaml", api.CodeRateLimited, "docs_rate", 0)
}

// A program that waits for many tasks at the same time is normal use.
func TestDefaultLimitsAllowHundredsOfWaits(t *testing.T) {
	w := newWorld(t, limited(limit.DefaultLimits()))
	id := w.submitted(hello)
	const callers = 150
	waits := make(chan answer, callers)
	for range callers {
		go func() {
			a, err := w.try(http.MethodGet, "/v2/tasks/"+string(id)+"?wait=30s", "")
			if err != nil {
				t.Error(err)
			}
			waits <- a
		}()
	}
	eventually(t, "all requests to wait", func() bool {
		return len(waits) > 0 || inProgress(w.handler) == callers
	})
	w.finish(w.start(id), exited(0))
	for range callers {
		if a := <-waits; a.status != http.StatusOK {
			t.Fatalf("got %d %s, want every wait answered", a.status, a.body)
		}
	}
}

func TestRequestsInProgressAreBounded(t *testing.T) {
	w := newWorld(t, limited(Limits{KeyConcurrency: 2}))
	id := w.submitted(hello)
	waits := make(chan int, 2)
	wait := func() {
		go func() {
			a, _ := w.try(http.MethodGet, "/v2/tasks/"+string(id)+"?wait=30s", "")
			waits <- a.status
		}()
	}
	wait()
	wait()
	eventually(t, "both requests to wait", func() bool {
		return inProgress(w.handler) == 2
	})
	w.excess(w.do(http.MethodGet, "/v2/tasks", ""), api.CodeRateLimited, "key_concurrency")
	w.finish(w.start(id), exited(0))
	for range 2 {
		if status := <-waits; status != http.StatusOK {
			t.Errorf("got %d from a wait", status)
		}
	}
	if a := w.do(http.MethodGet, "/v2/tasks", ""); a.status != http.StatusOK {
		t.Errorf("got %d afterwards", a.status)
	}
}

// inProgress returns how many authenticated requests a node serves.
func inProgress(h *Handler) int {
	h.active.mu.Lock()
	defer h.active.mu.Unlock()
	return len(h.active.all)
}

func TestAKeysOwnLimitsComeFirst(t *testing.T) {
	w := newWorld(t, limited(Limits{KeyRate: 1, AddressRate: 2, KeyQuota: 1}), withKeyring(access.Run))
	w.putKey("fast", "f", access.Run, access.Limits{Rate: access.NoLimit, Quota: 3})
	w.putKey("slow", "s", access.Run, access.Limits{})
	as := func(key, secret string) []string { return []string{"Authorization", basic(key, secret)} }
	for range 20 {
		if a := w.do(http.MethodGet, "/v2/tasks", "", as("fast", "f")...); a.status != http.StatusOK {
			t.Fatalf("got %d %s", a.status, a.body)
		}
	}
	w.do(http.MethodGet, "/v2/tasks", "", as("slow", "s")...)
	a := w.do(http.MethodGet, "/v2/tasks", "", as("slow", "s")...)
	if a.status != http.StatusTooManyRequests {
		t.Errorf("got %d, want 429: a key without limits of its own has the default ones", a.status)
	}
	for range 3 {
		if a := w.do(http.MethodPost, "/v2/tasks", hello, as("fast", "f")...); a.status != http.StatusAccepted {
			t.Fatalf("got %d %s", a.status, a.body)
		}
	}
	w.excess(w.do(http.MethodPost, "/v2/tasks", hello, as("fast", "f")...), api.CodeQuota, "key_quota")
}

// BenchmarkRefusedGuess measures what it costs to refuse a client that has sent too many
// wrong secrets.
func BenchmarkRefusedGuess(b *testing.B) {
	h := New(Config{Auth: auth.NewKeyring(nil, access.Run, (&keysOnly{access.Key{ID: "good", Role: access.Run, Hash: auth.HashSecret("right")}}).record(b)),
		Sealer: benchSealer{}, Log: telemetry.NewLogger(io.Discard, slog.LevelInfo), Policy: policyWith(limit.DefaultLimits())})
	b.ReportAllocs()
	for b.Loop() {
		r := httptest.NewRequest(http.MethodPost, "/v2/tasks", strings.NewReader("{}"))
		r.SetBasicAuth("good", "wrong")
		h.ServeHTTP(httptest.NewRecorder(), r)
	}
}

type benchSealer struct{}

func (benchSealer) Seal(plain, _ []byte) ([]byte, error) { return plain, nil }
func (benchSealer) MAC(data []byte) []byte               { return data }
