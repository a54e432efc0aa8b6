package tasks

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

func TestLogsShowsLinesAndWhoWasSilent(t *testing.T) {
	asked := ""
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked = r.URL.RequestURI()
		json.NewEncoder(w).Encode(api.LogList{CID: "c", Asked: 3, Truncated: true, Silent: []api.SilentNode{{Node: "a1", Role: "agent", Detail: "gone\x1b[2J"}},
			Lines: []json.RawMessage{[]byte(`{"time":"2026-01-02T03:04:05.678901Z","level":"WARN","msg":"it\u001b[2Jfailed","node":"n1","cid":"c","task":"t1","attempt":2}`)}})
	}))
	defer s.Close()
	i := invoke(nil, "ECS_ENDPOINT="+s.URL)
	if status := i.Run([]string{"logs", "--cid", "c", "--limit", "5"}); status != 0 {
		t.Fatalf("got status %d: %s", status, i.Err)
	}
	if want := "03:04:05.678901  WARN   n1  it\\x1b[2Jfailed  attempt=2  task=t1\n"; i.Out.String() != want || asked != "/v2/logs?cid=c&limit=5" {
		t.Errorf("got %q from %s, want %q", i.Out, asked, want)
	}
	if got := i.Err.String(); !strings.Contains(got, "agent a1 did not respond: gone\\x1b[2J") || !strings.Contains(got, "--limit") {
		t.Errorf("got %q, want the silent agent and that lines are left out", got)
	}
	if status := i.Run([]string{"logs"}); status != cli.ExitUsage {
		t.Errorf("without --cid: got status %d, want %d", status, cli.ExitUsage)
	}
}

func TestLogsOfAMissingAttemptNamesTheListOfAttempts(t *testing.T) {
	const id = "01mbkbcf2hpcwp7j7mznrnjnkt"
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(api.Task{ID: id, State: api.StateFinished, Attempts: []api.Attempt{{Number: 1}}})
	}))
	defer s.Close()
	i := invoke(nil, "ECS_ENDPOINT="+s.URL)
	status := i.Run([]string{"logs", "--attempt", "2", id})
	if got := i.Err.String(); status != cli.ExitFailed || !strings.Contains(got, "tasks show "+id) {
		t.Errorf("got status %d and %q, want the command that lists the attempts", status, got)
	}
}
