package main

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"ecs/internal/daemon"
	"ecs/test/fake/gce/machines/metadata"
)

// stopOnInstance runs an agent without an engine or a cluster, and sends it SIGTERM while its watch
// of instance/preempted waits for an answer that never comes. guest answers the other requests.
// It returns the agent's log and how long the stop took.
func stopOnInstance(t *testing.T, guest http.Handler) (log string, took time.Duration) {
	t.Helper()
	watched := make(chan struct{})
	var first sync.Once
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		watch := false
		if strings.HasSuffix(r.URL.Path, "/instance/preempted") {
			first.Do(func() { watch = true })
		}
		if !watch {
			guest.ServeHTTP(w, r)
			return
		}
		close(watched)
		<-r.Context().Done()
	}))
	defer server.Close()
	t.Setenv("GCE_METADATA_HOST", server.Listener.Addr().String())
	args := append(settings(t), "--zone", "z1", "--docker-host", "unix://"+filepath.Join(t.TempDir(), "none"), "--fence-socket", "",
		"--advertise", "127.0.0.1", "--gossip-addr", "127.0.0.1:0", "--output-addr", "127.0.0.1:0", "--health-addr", "")
	var said bytes.Buffer
	signals, status := make(chan os.Signal, 1), make(chan int, 1)
	go func() { status <- program().Main(args, &said, &said, signals) }()
	select {
	case <-watched:
	case got := <-status:
		t.Fatalf("the agent ended with status %d:\n%s", got, &said)
	}
	began := time.Now()
	signals <- syscall.SIGTERM
	if got := <-status; got != daemon.ExitOK {
		t.Errorf("got status %d:\n%s", got, &said)
	}
	return said.String(), time.Since(began)
}

// leftForPreemption is logged by an agent that has left with the cause agent.Preempt, which hands
// over its output.
const leftForPreemption = "waiting for the machine to be switched off"

func TestSIGTERMBeforeTheNoticeOfPreemption(t *testing.T) {
	guest := metadata.New(metadata.Instance{Spot: true}, nil)
	guest.Preempt()
	if log, _ := stopOnInstance(t, guest); !strings.Contains(log, leftForPreemption) {
		t.Errorf("got an ordinary stop, want the agent to leave as a preempted one:\n%s", log)
	}
}

func TestSIGTERMWithoutPreemptionIsAnOrdinaryStop(t *testing.T) {
	for name, guest := range map[string]http.Handler{
		"not preempted":    metadata.New(metadata.Instance{Spot: true}, nil),
		"a silent server":  http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }),
		"a failing server": http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }),
	} {
		t.Run(name, func(t *testing.T) {
			// Other requests for metadata may take 10 s. The rest of the limit is for a busy machine.
			if log, took := stopOnInstance(t, guest); strings.Contains(log, leftForPreemption) || took > 5*time.Second {
				t.Errorf("the stop took %s, want an ordinary one at once:\n%s", took, log)
			}
		})
	}
}
