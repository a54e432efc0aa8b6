package batch

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

// with returns a service that answers the requests for a pattern of http.ServeMux differently.
func (s *service) with(t *testing.T, pattern string, handle http.HandlerFunc) *service {
	mux := http.NewServeMux()
	mux.Handle("/", s)
	mux.Handle(pattern, handle)
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return &service{url: server.URL}
}

func TestARetrySendsOnlyWhatChanges(t *testing.T) {
	bodies := make(chan api.BatchRetry, 1)
	old := newService(t, 2, exited(0, 0, "", ""), exited(1, 1, "", ""))
	old.amend = func(b *api.Batch) { b.ResultsGone = 1 }
	s := old.with(t, "POST /", func(w http.ResponseWriter, r *http.Request) {
		var body api.BatchRetry
		json.NewDecoder(r.Body).Decode(&body)
		bodies <- body
		json.NewEncoder(w).Encode(api.Batch{ID: otherID, Counts: api.BatchCounts{Items: 2}, Warning: "too many items"})
	})
	retry := func(flags ...string) api.BatchRetry {
		_, stderr, status := s.run("", append([]string{"retry", id, "-d"}, flags...)...)
		if mentions(t, stderr, "warning: too many items", "includes 1 item that had succeeded"); status != 0 {
			t.Fatalf("%s: got status %d", flags, status)
		}
		return <-bodies
	}
	for flags, want := range map[string]api.BatchRetry{
		"":                           {},
		"--image app --timeout 90":   {Image: "app:latest", Timeouts: api.Timeouts{Run: api.Duration(90 * time.Second)}},
		"-m 1g --cpus 2":             {Resources: api.Resources{Memory: 1 << 30, CPU: 2000, CPULimit: 2000}},
		"--allow-host A.test,b.test": {AllowHosts: []string{"a.test", "b.test"}},
		"-e A=1 --secret B":          {Env: []string{"A=1"}, Secrets: []string{"B"}},
		"--allow-host=":              {AllowHosts: []string{}},
		"--parallel 3 --failed-only": {Parallel: 3, FailedOnly: true},
		"--rate 2 --halt never":      {Rate: 2, Halt: &api.BatchHalt{Percent: 100}},
	} {
		if got := retry(strings.Fields(flags)...); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", flags, got, want)
		}
	}
	if got := retry("--file", clitest.FileWith(t, "echo")+":/job.sh"); got.FilesTar == nil || got.FilesDigest == "" {
		t.Errorf("--file: got %+v", got)
	}
	for flag, want := range map[string]string{"-m=512": "did you mean 512MiB", "--image=": "--image is empty", "--parallel=0": "from 1 to"} {
		_, stderr, _ := old.run("", "retry", flag, id)
		mentions(t, stderr, want)
	}
}

func TestResultsWithRetriesAreThoseOfTheFirstBatch(t *testing.T) {
	again := exited(0, 1, "again\n", "")
	again.RetriedIn = "third"
	merged := newService(t, 2, exited(1, 0, "once\n", ""), again)
	s := merged.with(t, "GET /", func(w http.ResponseWriter, r *http.Request) {
		name := path.Base(r.URL.Path)
		if earlier := map[string]string{"third": "second", "second": id, "orphan": "expired"}[name]; earlier != "" {
			json.NewEncoder(w).Encode(api.Batch{ID: name, RetryOf: earlier, State: api.BatchFinished})
			return
		}
		if name == "results" && r.URL.Query().Get("retries") != "true" {
			t.Errorf("%s does not ask for the retries", r.URL)
		}
		merged.ServeHTTP(w, r)
	})
	for _, ref := range []string{id, "third"} {
		stdout, stderr, status := s.run("", "results", "--retries", ref)
		if mentions(t, stderr, "ecsctl batch retry third"); stdout != "again\nonce\n" || status != 1 {
			t.Errorf("%s: got %q with status %d", ref, stdout, status)
		}
	}
	_, stderr, _ := s.run("", "results", "--retries", "orphan")
	mentions(t, stderr, "leave out --retries")
}

func TestResultsContinueAfterAnOutageOfTheStore(t *testing.T) {
	healthy := newService(t, 3, exited(0, 0, "a", ""), exited(1, 0, "b", ""), exited(2, 0, "c", ""))
	for i := range healthy.results {
		healthy.results[i].Position = i + 1
	}
	var tries atomic.Int32
	s := healthy.with(t, "GET /v2/batches/{id}/results", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("after") == "0" || tries.Add(1) > 2 {
			healthy.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Retry-After", "600") // longer than the patience of the client, which therefore gives up at once
		clitest.Problem(w, http.StatusServiceUnavailable, api.CodeInternal)
	})
	stdout, stderr, status := s.run("", "results", "--unordered", id)
	if mentions(t, stderr, "keeps trying"); stdout != "abc" || status != 0 {
		t.Errorf("got %q with status %d", stdout, status)
	}
}

func TestRemoveDeletesWhatItCan(t *testing.T) {
	var deleted atomic.Int32
	s := newService(t, 0).with(t, "DELETE /v2/batches/"+id, func(w http.ResponseWriter, _ *http.Request) {
		deleted.Add(1)
		w.WriteHeader(http.StatusNoContent)
	})
	stdout, stderr, status := s.run("", "rm", "02", otherID, id)
	if mentions(t, stderr, "no batch 02", "ecsctl batch cancel "+otherID); stdout != id+"\n" || status != 1 || deleted.Load() != 1 {
		t.Errorf("got %q with status %d after %d deletions", stdout, status, deleted.Load())
	}
	if _, _, status := s.run("", "rm", id, ""); status != 2 || deleted.Load() != 1 {
		t.Errorf("an empty id: got status %d after %d deletions", status, deleted.Load())
	}
}
