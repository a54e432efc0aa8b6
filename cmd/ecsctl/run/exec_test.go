package run

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

// before returns the variable for a server that passes on to s the requests that handle leaves to it.
func before(t *testing.T, s *clitest.Service, handle func(http.ResponseWriter, *http.Request) bool) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !handle(w, r) {
			s.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return "ECS_ENDPOINT=" + server.URL
}

func TestExecIsADefaultThatIsNeverTheReasonForARefusal(t *testing.T) {
	for _, c := range []struct {
		flags   string
		refusal api.Code // of the first request
		exec    []bool   // of each request
		status  int
	}{
		{"-d", "", []bool{true}, 0},
		{"--rm", "", []bool{false}, 0},
		{"--exec", "", []bool{true}, 0},
		{"-d --exec=false", "", []bool{false}, 0},
		{"-d -m 16m", "", []bool{false}, 0},
		{"-d --pids-limit 8", "", []bool{false}, 0},
		{"-d", api.CodeInvalidTask, []bool{true, false}, 0},
		{"-d", api.CodeUpgrade, []bool{true, false}, 0},
		{"-d", api.CodeUnschedulable, []bool{true, false}, 0},
		{"-d --key k", api.CodeKeyConflict, []bool{true, false}, 0},
		{"--key k", api.CodeKeyConflict, []bool{false, true}, 0},
		{"-d", api.CodeForbidden, []bool{true}, cli.ExitService},
		{"-d --exec", api.CodeUnschedulable, []bool{true}, cli.ExitService},
		{"-d --idle", api.CodeUnschedulable, []bool{false}, cli.ExitService},
		{"--idle", "", nil, cli.ExitService},
		{"-d --idle alpine", "", nil, cli.ExitService},
	} {
		var mu sync.Mutex
		var got []bool
		s := clitest.NewService(t)
		i := invoke(s, before(t, s, func(w http.ResponseWriter, r *http.Request) bool {
			var q api.TaskRequest
			if r.URL.Path != "/v2/tasks" || json.NewDecoder(r.Body).Decode(&q) != nil {
				return false
			}
			mu.Lock()
			defer mu.Unlock()
			if got = append(got, q.Exec); len(got) == 1 && c.refusal != "" {
				clitest.Problem(w, http.StatusConflict, c.refusal)
			} else {
				json.NewEncoder(w).Encode(api.Task{ID: "t1", State: api.StatePending})
			}
			return true
		}))
		status := i.Run(strings.Fields("run " + c.flags + " busybox"))
		mu.Lock()
		if status != c.status || !slices.Equal(got, c.exec) || status == 0 && i.Err.String() != "" {
			t.Errorf("%+v: got status %d, requests %v, %q", c, status, got, i.Err)
		}
		mu.Unlock()
	}
}

func TestExecSucceedsOnlyIfTheCommandDidAndAllOutputHasArrived(t *testing.T) {
	for end, want := range map[string]int{
		`{"exit":{"exit_code":0}}`:                      0,
		`{"exit":{"exit_code":0,"stdout":{"bytes":9}}}`: cli.ExitService,
		`{"exit":{"exit_code":3,"stdout":{"bytes":9}}}`: 3,
		`{"exit":{"exit_code":256}}`:                    cli.ExitService,
		`{"exit":{}}`:                                   cli.ExitService,
		`{"exit":{"exit_code":137,"timed_out":true}}`:   cli.ExitTimeout,
		`{"error":{"status":409,"code":"not_running"}}`: cli.ExitService,
		`{"error":{"status":409,"code":"no_exec"}}`:     cli.ExitService,
	} {
		s := clitest.NewService(t)
		i := clitest.Commands(Exec)(s, before(t, s, func(w http.ResponseWriter, r *http.Request) bool {
			if !strings.Contains(r.URL.Path, "/exec") {
				return false
			}
			if r.Method == http.MethodPost {
				w.Write([]byte("{}"))
			} else {
				w.Write([]byte(end + "\n"))
			}
			return true
		}))
		if status := i.Run([]string{"exec", "t1", "true"}); status != want || (status == 0) != (i.Err.String() == "") {
			t.Errorf("%s: got status %d, %q, want %d", end, status, i.Err, want)
		}
		if unknown := strings.Contains(end, "no_exec"); unknown != strings.Contains(i.Err.String(), "may still be running") {
			t.Errorf("%s: got %q, want a warning only if the end of the command is not known", end, i.Err)
		}
	}
}

func TestExecSaysIfTheCommandMayHaveStarted(t *testing.T) {
	for status, uncertain := range map[int]bool{http.StatusInternalServerError: true, http.StatusConflict: false} {
		s := clitest.NewService(t)
		i := clitest.Commands(Exec)(s, before(t, s, func(w http.ResponseWriter, r *http.Request) bool {
			refuse := strings.HasSuffix(r.URL.Path, "/exec")
			if refuse {
				http.Error(w, "a proxy's page", status)
			}
			return refuse
		}))
		if exit := i.Run([]string{"exec", "t1", "true"}); exit != cli.ExitService || uncertain != strings.Contains(i.Err.String(), "may or may not have started") {
			t.Errorf("after the status %d: got the exit status %d and %q", status, exit, i.Err)
		}
	}
}

func TestExecSaysThatAClusterIsTooOld(t *testing.T) {
	s := clitest.NewService(t)
	i := clitest.Commands(Exec)(s, before(t, s, func(w http.ResponseWriter, r *http.Request) bool {
		unknown := strings.HasSuffix(r.URL.Path, "/exec")
		if unknown { // the answer of release 1.1.0
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusNotFound)
			w.Write([]byte(`{"status":404,"code":"not_found","title":"Not found","detail":"there is no such path; see /docs"}`))
		}
		return unknown
	}))
	if i.Run([]string{"exec", "t1", "true"}); !strings.Contains(i.Err.String(), "too old") || strings.Contains(i.Err.String(), "tasks ls") {
		t.Errorf("got %q", i.Err)
	}
}
