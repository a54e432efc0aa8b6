package doctor

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ecs/proto/api"
)

// examineCluster runs the checks against a control node that gives the same answer to every request.
func examineCluster(t *testing.T, status int, answer string) (found []Finding, requests int32) {
	t.Helper()
	var asked atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked.Add(1)
		w.WriteHeader(status)
		io.WriteString(w, answer)
	}))
	defer server.Close()
	client, err := api.New([]string{server.URL}, "key", "secret", api.WithPatience(0))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	found = Run(t.Context(), Cluster(client, Visitor{}))
	return found, asked.Load()
}

func TestAClusterThatGivesNoStatusIsAskedOnce(t *testing.T) {
	found, requests := examineCluster(t, http.StatusServiceUnavailable, `{"code": "no_leader", "detail": "it has found no leader"}`)
	if len(found) != 1 || found[0].Severity != Fault || !strings.Contains(found[0].Detail, "found no leader") {
		t.Errorf("got %+v, want one fault with the node's answer", found)
	}
	if requests != 1 {
		t.Errorf("the cluster was asked %d times, want once", requests)
	}
}

// hangingHosts is a network on which only the host "alive" responds.
type hangingHosts struct{}

func (hangingHosts) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host == "alive" {
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("{}")), Request: r}, nil
	}
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestControlNodesThatHangDelayTheChecksByLessThanHalfAMinute(t *testing.T) {
	for last, want := range map[string]string{"http://c": "has not responded", "http://alive": "sees no leader"} {
		synctest.Test(t, func(t *testing.T) {
			client, err := api.New([]string{"http://a", "http://b", last}, "key", "secret", api.WithTransport(hangingHosts{}))
			if err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			found := Run(t.Context(), Cluster(client, Visitor{}))
			if took := time.Since(began); took > 30*time.Second || !strings.Contains(found[0].Detail, want) {
				t.Errorf("got %+v after %s, want %q", found, took, want)
			}
		})
	}
}

// dyingHost describes a cluster with a leader once, and then hangs. It records the paths that it was asked for.
type dyingHost struct{ asked map[string]bool }

func (h dyingHost) RoundTrip(r *http.Request) (*http.Response, error) {
	first := len(h.asked) == 0
	h.asked[r.URL.Path] = true
	if !first {
		return hangingHosts{}.RoundTrip(r)
	}
	body := io.NopCloser(strings.NewReader(`{"leader": "c1"}`))
	return &http.Response{StatusCode: http.StatusOK, Body: body, Request: r}, nil
}

func TestAClusterThatDiesDuringTheChecksDelaysOnlyOneOfThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := dyingHost{asked: make(map[string]bool)}
		client, err := api.New([]string{"http://a"}, "key", "secret", api.WithTransport(host))
		if err != nil {
			t.Fatal(err)
		}
		found := Run(t.Context(), Cluster(client, Visitor{}))
		last := found[len(found)-1]
		if len(host.asked) != 2 || last.Severity != Fault || !strings.Contains(last.Detail, "later checks") {
			t.Errorf("got %+v after requests for %v, want only those for the status and the agents", last, host.asked)
		}
	})
}

func TestTheStateOfANodeWithoutALeaderIsNotJudged(t *testing.T) {
	found, requests := examineCluster(t, http.StatusOK, `{"backups": {"off": "the cluster has no key for backups"}}`)
	if len(found) == 0 || found[0].Severity != Fault || !strings.Contains(found[0].Detail, "no leader") {
		t.Fatalf("got %+v, want a fault that names the missing leader first", found)
	}
	for _, f := range found {
		if f.Check == "backups" || f.Check == "agents" || f.Check == "object store" {
			t.Errorf("got %+v from a state that may be old", f)
		}
	}
	if requests != 1 {
		t.Errorf("the cluster was asked %d times, want once", requests)
	}
}
