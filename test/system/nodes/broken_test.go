//go:build full

package nodes_test

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/scale"
)

func TestANodeWithoutItsRegistryFailsNoTaskAndReturns(t *testing.T) {
	// The agent a1 reaches the registry only through a proxy, which drops every connection until it is repaired.
	var target atomic.Pointer[url.URL]
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		to := target.Load()
		if to == nil {
			panic(http.ErrAbortHandler)
		}
		httputil.NewSingleHostReverseProxy(to).ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	s := newStage(t, 2, "--set", "a1.default_registry="+proxy.Listener.Addr().String())
	short := func(image string) string { return strings.TrimPrefix(image, s.hub+"/") }
	s.app = short(s.app)
	s.batch(s.sleeps(scale.Of("1", "3")), scale.Of(30, 100))
	s.contains(s.prints("nodes", "ls"), "ready, set aside", "images of the default registry for a1")
	found, _, code := s.Ecsctl("doctor", "--cluster")
	s.contains(found, "agent a1 is set aside", "the default registry")
	if code != 1 {
		t.Errorf("doctor exits with %d, want 1", code)
	}
	_, _, metrics := s.Get(0, "/metrics")
	s.contains(string(metrics), `ecs_agent_set_aside{agent="a1",cause="image_unavailable"} 1`)

	// Each team finds the fault by itself. No node has these images, so the first one gets the tasks.
	ann := s.team("ann")
	ann.prints("kill", func(box string) string {
		ann.prints("exec", box, "sleep", "0")
		if got := ann.Task(0, box).Attempts; len(got) != 2 {
			t.Errorf("the sandbox had the attempts %+v, want one on each node", got)
		}
		return box
	}(ann.prints("run", "-d", "--idle", short(s.push("box", nil)))))
	large := filepath.Join(t.TempDir(), "large")
	s.must(os.WriteFile(large, make([]byte, 5e6), 0o644))
	s.contains(s.team("bob").prints("run", "--at-most-once", "--file", large+":/in",
		short(s.push("files", nil)), "sh", "-c", "wc -c /in"), "5000000")
	s.team("eve").Script(t, "echo hi | ecsctl run -i "+short(s.push("input", nil))+" sh -c cat").Prints(t, "hi\n")

	target.Store(&url.URL{Scheme: "http", Host: s.hub})
	harness.Within(t, 2*time.Minute, "a1 gets such tasks again", func() bool { return s.Run(t, 0, s.sleeps("0")).NodeName == "a1" })
	if text := s.prints("nodes", "ls"); strings.Contains(text, s.Key) {
		t.Errorf("a1 is still set aside for the first key:\n%s", text)
	}
}

func TestADamagedImageFailsNoTaskAndIsFetchedAgain(t *testing.T) {
	for _, runtime := range []string{"direct", "docker"}[:scale.Of(1, 2)] {
		t.Run(runtime, func(t *testing.T) { damageAnImage(t, newStage(t, 2, "--set", "a1.runtime="+runtime)) })
	}
}

func damageAnImage(t *testing.T, s *stage) {
	for _, agent := range []string{"a1", "a2"} {
		// A mistake makes the agent check the image, and needs no second node if that is whole.
		got := s.Run(t, 0, api.TaskRequest{Image: s.app, Command: []string{"slep"}, Placement: api.Placement{Constraints: []string{"node.name==" + agent}}})
		s.contains(got.Outcome+got.Reason, api.OutcomeStartFailed, "(on node "+agent+")")
	}
	if got := s.Run(t, 0, api.TaskRequest{Image: s.app, Command: []string{"slep"}}); got.Outcome != api.OutcomeStartFailed || len(got.Attempts) != 1 {
		t.Errorf("a misspelled program got %s after %+v, want one attempt", got.Outcome, got.Attempts)
	}
	s.must(os.Remove(s.unpacked(s.engines[0], "bin/sleep")[0]))
	s.batch(s.sleeps("0.2"), 60)
	if !s.runsOn("a1") {
		t.Error("a1 has not fetched the image again")
	}

	// A shell starts although its program is missing, so this costs a retry.
	onA1 := api.Placement{Constraints: []string{"node.name==a1"}}
	s.Run(t, 0, api.TaskRequest{Image: s.app, Command: []string{"slep"}, Placement: onA1})
	s.prints("run", s.app, "sleep", "0")
	s.must(os.Remove(s.unpacked(s.engines[0], "bin/sleep")[0]))
	s.batch(api.TaskRequest{Image: s.app, Command: harness.Sh("sleep 1; /bin/sleep 0"), Placement: onA1}, 6)
}
