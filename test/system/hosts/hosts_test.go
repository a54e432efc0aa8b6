//go:build full

package hosts

import (
	"encoding/base64"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/scale"
	"ecs/test/images"
)

// The steps share one cluster to save time, and take turns so that each knows who has reached the servers.
func TestListsOfHosts(t *testing.T) {
	s := newStage(t)
	must(t, images.EnsureWeb(t.Context(), harness.Engine))
	s.step(t, "first millisecond", firstMillisecond)
	s.step(t, "ecsctl run", ecsctlRun)
	s.step(t, "batch", batch)
	s.step(t, "ceiling", ceiling)
	s.step(t, "entries", entries)
	s.step(t, "forged address", forgedAddress)
	s.step(t, "queries", queries)
	s.step(t, "shared address", sharedAddress)
	s.step(t, "server speaks first", serverSpeaksFirst)
	s.step(t, "other protocols", otherProtocols)
	s.step(t, "own servers", ownServers)
	s.step(t, "online", online)
	s.step(t, "failed lookups", failedLookups)
	s.step(t, "host is down", hostIsDown)
	s.step(t, "git", gitOverHTTPS)
	s.step(t, "pip", pip)
	s.step(t, "musl", musl)
	s.step(t, "change", change)
	s.step(t, "pause", pause)
	s.step(t, "flood", flood)
	s.step(t, "killed agent", killedAgent)
	s.step(t, "node without lists", nodeWithoutLists) // it must be the last one
}

// Connecting is the first thing that each program does. The lists alternate, so that a warm container which had the
// list of the task before would be noticed.
func firstMillisecond(t *testing.T, s stage) {
	url := "http://" + s.in.Addr.String() + ":8080"
	run := func(memory api.Size, allowed bool) (warm bool) {
		hosts, refusals := []string{s.in.Addr.String()}, []string(nil)
		if !allowed {
			hosts, refusals = []string{"other.test"}, []string{s.in.Addr.String() + ":8080 not_listed"}
		}
		got := s.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Command: []string{"wget", "-qO-", url}, AllowHosts: hosts,
			Isolation: isolation, Resources: api.Resources{Memory: memory}})
		if seen := s.seen(); (harness.CodeOf(got) == "0") != allowed || (len(seen) > 0) != allowed || !slices.Equal(describe(got.RefusedHosts), refusals) {
			t.Fatalf("with %q (warm: %s): got %s %s %+v and the refusals %v, and the servers saw %q", hosts, got.Warm, harness.CodeOf(got), got.Reason, got.Stderr, got.RefusedHosts, seen)
		}
		return got.Warm == "hit"
	}
	for round := range scale.Of(2, 6) {
		harness.Within(t, time.Minute, "a task gets a warm container", func() bool { return run(100<<20, round%2 == 0) })
	}
	for round := range scale.Of(2, 6) {
		if run(api.Size(101+round)<<20, round%2 == 0) {
			t.Error("a task with a new shape has got a warm container")
		}
	}
}

const fetchBoth = "wget -qO- http://site.test; wget -qO- http://other.test"

func ecsctlRun(t *testing.T, s stage) {
	s.says(t, 1, `^hello from site.test\n.*--allow-host other.test`, "run --isolation "+isolation+" --allow-host site.test "+harness.Busybox+" sh -c", fetchBoth)
}

func batch(t *testing.T, s stage) {
	input := filepath.Join(t.TempDir(), "input")
	must(t, os.WriteFile(input, []byte("a.site.test\nother.test\nb.site.test\n"), 0o600))
	s.says(t, 1, `^hello from a.site.test\nhello from b.site.test\n.*--allow-host other.test`,
		"batch run --isolation "+isolation+" --allow-host *.site.test --input "+input+" "+harness.Busybox+" wget -qO- http://{}")
}

func ceiling(t *testing.T, s stage) {
	s = s.withNewKey(t, "--hosts site.test")
	for _, r := range []api.TaskRequest{{Network: "egress"}, {AllowHosts: []string{"other.test"}}} {
		r.Image = harness.Busybox
		if status, _, body := s.Call(0, http.MethodPost, "/v2/tasks", r); status != http.StatusForbidden {
			t.Errorf("%s%q: got %d %s, want 403", r.Network, r.AllowHosts, status, body)
		}
	}
	// With egress the first request would succeed, and the program would end without asking for a name.
	script := "wget -qO- http://" + s.in.OtherAddr.String() + " && exit; " + fetchBoth
	status, _, body := s.Call(0, http.MethodPost, "/v1.1/tasks", api.TaskRequestV1{DockerImage: harness.Busybox, Cmd: harness.Sh(script)})
	got := harness.DecodeJSON[api.TaskResultV1](t, body)
	if stdout, _ := base64.StdEncoding.DecodeString(got.Stdout); got.ExitCode != 1 || string(stdout) != "hello from site.test\n" {
		t.Errorf("API v1: got %d %s with the output %q, want only that of site.test", status, body, stdout)
	}
	b := s.open(t)
	s.says(t, 1, "other.test", "network "+b.ID()+" --allow-host other.test")
	b.prints(t, unresolved, "curl -sS other.test")
}

func nodeWithoutLists(t *testing.T, s stage) {
	adopted := s.open(t, "site.test")
	s.ReconfigureAgents(t, "egress: false\n")
	if got := s.ListNodes(t)[0].Attributes; got["hosts"] != "" || !strings.Contains(got["hosts_why"], "egress") {
		t.Errorf("got the attributes %v, want the reason why the node offers no lists", got)
	}
	s.says(t, 125, "can't enforce an allowlist", "run --allow-host site.test "+harness.Busybox+" sh -c", fetchBoth)
	adopted.prints(t, unresolved, "curl -sS site.test")
	adopted.prints(t, reset, "curl -sS -H Host:site.test $SITE")
	s.sawNothing(t)
}
