//go:build full

package registries_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ecs/internal/wait"
	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/ports"
)

func TestAnOutageDelaysWork(t *testing.T) {
	t.Parallel()
	s := newStage(t)
	tests := map[string]func(*testing.T){}
	for name, test := range map[string]func(*stage, *testing.T){
		"429 for 12 s":       (*stage).throttledBatch,
		"502 for 35 s":       (*stage).batchBehindABadGateway,
		"a stopped registry": (*stage).batchOfAStoppedRegistry,
		"a single task":      (*stage).taskThatShowsItsWait,
		"a maintenance page": (*stage).maintenancePage,
		"mistakes":           (*stage).mistakes,
	} {
		tests[name] = func(t *testing.T) { test(s.newOwner(t), t) }
	}
	together(t, tests)
}

// outage applies a change to all responses for some time after the first request.
func outage(d time.Duration, apply change) change {
	began := sync.OnceValue(time.Now)
	return func(x *exchange) {
		if time.Since(began()) < d {
			apply(x)
		}
	}
}

func (s *stage) throttledBatch(t *testing.T) {
	var refused atomic.Int64
	h := s.newHub(t, behaviour{serve: outage(12*time.Second, func(x *exchange) {
		x.fail(http.StatusTooManyRequests)
		x.header.Set("Retry-After", "3")
		refused.Add(1)
	})})
	s.batch(t, h.request(), 40)
	// Each node may try every 3 s. A try may be a ping, a HEAD and a GET.
	if most := int64(len(agents) * 4 * 3); refused.Load() > most {
		t.Errorf("the registry has refused %d requests, want at most %d", refused.Load(), most)
	}
}

func (s *stage) batchBehindABadGateway(t *testing.T) {
	h := s.newHub(t, behaviour{serve: outage(35*time.Second, func(x *exchange) {
		x.page()
		x.status = http.StatusBadGateway
	})})
	s.batch(t, h.request(), 40)
}

func (s *stage) batchOfAStoppedRegistry(t *testing.T) {
	// No other test takes this port while the registry is stopped.
	h := s.newHub(t, behaviour{addr: fmt.Sprint("127.0.0.1:", ports.For(t))})
	// A node that has never seen a registry at a private address takes the address for a mistake.
	for _, agent := range agents {
		printed(t, s.Run(t, 0, on(agent, h.request())), h.img)
	}
	h.server.Close()
	h.img = newImage(s.program)
	h.top = h.img.store()["digest"].(string)
	together(t, map[string]func(*testing.T){
		"batch": func(t *testing.T) { s.batch(t, request(h.addr+"/"+repository+":2"), 10) },
		"restart": func(restart *testing.T) {
			must(restart, wait.Sleep(t.Context(), 20*time.Second))
			h.listen(t, h.addr)
		},
	})
}

func (s *stage) taskThatShowsItsWait(t *testing.T) {
	var repaired atomic.Bool
	h := s.newHub(t, behaviour{serve: func(x *exchange) {
		if !repaired.Load() {
			x.fail(http.StatusServiceUnavailable)
		}
	}})
	id := s.Start(t, 0, h.request()).ID
	harness.Within(t, time.Minute, "the task names the registry and its status", func() bool {
		got := s.Task(0, id)
		if got.Finished() {
			t.Fatalf("got %s during the outage: %s", got.Outcome, got.Reason)
		}
		return strings.Contains(got.WaitingBecause, h.addr) && strings.Contains(got.WaitingBecause, "503")
	})
	repaired.Store(true)
	s.Await(t, id, 2*time.Minute)
	_, _, body := s.Get(0, "/v2/tasks/"+id+"?wait=1s")
	printed(t, harness.DecodeJSON[api.Task](t, body), h.img)
}

func (s *stage) maintenancePage(t *testing.T) {
	tests := map[string]func(*testing.T){}
	for _, kind := range []kind{manifestKind, configKind, layerKind} {
		for runtime, agent := range agents {
			tests[string(kind)+" "+runtime] = func(t *testing.T) {
				h := s.newHub(t, behaviour{serve: each("GET", kind, (*exchange).page)})
				req := on(agent, h.request())
				req.Timeouts.Pull = api.Duration(30 * time.Second)
				got := s.newOwner(t).Run(t, 0, req)
				waited := got.Outcome == api.OutcomeImageUnavailable || got.Outcome == api.OutcomePullTimedOut
				if !waited || !strings.Contains(got.Reason, "registry") || strings.Contains(got.Reason, "rebuild") {
					t.Errorf("got %s: %s; want the registry as the cause", got.Outcome, got.Reason)
				}
			}
		}
	}
	together(t, tests)
}

// mistakes checks that a task does not wait for a registry that will never serve it.
func (s *stage) mistakes(t *testing.T) {
	misspelled := s.newHub(t, behaviour{serve: each("", manifestKind, status(404))}).request()
	wrongPassword := s.newHub(t, behaviour{access: passwordToken}).request()
	wrongPassword.RegistryAuth.Password = "guess"
	foreign := s.newHub(t, behaviour{image: configured(fields{"architecture": "s390x"})}).request()
	closedPort := request(fmt.Sprint("127.0.0.1:", ports.For(t), "/app:1"))
	tests := map[string]func(*testing.T){}
	for want, req := range map[string]api.TaskRequest{
		api.OutcomeImageNotFound:    misspelled,
		api.OutcomeImageDenied:      wrongPassword,
		api.OutcomeImageInvalid:     foreign,
		api.OutcomeImageUnavailable: closedPort,
	} {
		tests[want] = func(t *testing.T) {
			if got := s.Await(t, s.Start(t, 0, req).ID, 30*time.Second); got.Outcome != want {
				t.Errorf("got %s: %s", got.Outcome, got.Reason)
			}
		}
	}
	together(t, tests)
}
