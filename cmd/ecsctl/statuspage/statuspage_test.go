package statuspage

import (
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	pagefake "ecs/test/fake/statuspage"
)

func TestSetUpTheStatusPageAndShowTheAvailability(t *testing.T) {
	p := &pagefake.Pingdom{Token: "pt"}
	server := httptest.NewServer(p)
	defer server.Close()
	settings := filepath.Join(t.TempDir(), "statuspage.yaml")
	text := "pingdom: {url: " + server.URL + "/api/3.1, token: pt}\nservice: {url: https://ecs.test, key: k, secret: s}\n"
	if err := os.WriteFile(settings, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	call := func(args ...string) (int, string, string) {
		stdout, stderr, status := invoke.Run(nil, args...)
		return status, stdout, stderr
	}
	status, said, warned := call("statuspage", "setup", settings)
	if status != cli.ExitOK || !strings.Contains(said, `"ECS Quick": https://ecs.test/v1.1/_health?quick=true every 1 min`) || !strings.Contains(warned, "chmod o-r") {
		t.Fatalf("got %d, %q, %q", status, said, warned)
	}
	for _, check := range []string{"ECS Task", "ECS No-op"} {
		p.SetResults(check, func(from, to time.Time) []pagefake.Result {
			var all []pagefake.Result
			for at := from.Truncate(5 * time.Minute); at.Before(to); at = at.Add(5 * time.Minute) {
				r := pagefake.Result{Time: at.Unix(), Status: "up", ResponseTime: 50}
				if check == "ECS Task" && at.UTC().Hour() == 7 {
					r = pagefake.Result{Time: at.Unix(), Status: "down", Description: "Timeout (> 30s)"}
				}
				all = append(all, r)
			}
			return all
		})
	}
	status, said, warned = call("sla", "--from", "2026-04-30T00:00:00+02:00", "--to", "2026-05-01T00:00:00+02:00", "--settings", settings)
	if status != cli.ExitOK || !strings.Contains(said, "95.833 %") || !strings.Contains(said, "2026-04-30T09:00:00+02:00  2026-04-30T10:00:00+02:00  1h0m0s  a task failed: Timeout (> 30s)") {
		t.Errorf("got %d, %q, %q", status, said, warned)
	}
	if status, said, _ = call("sla", "--from", "2026-04-30T00:00:00Z", "--to", "2026-04-30T06:00:00Z", "--settings", settings, "--json"); status != cli.ExitOK || !strings.Contains(said, `"percent": 100`) || !strings.Contains(said, `"outages": []`) {
		t.Errorf("got %d, %q", status, said)
	}
	if status, _, warned = call("sla", "--from", "then"); status != cli.ExitUsage || !strings.Contains(warned, "write it like") {
		t.Errorf("got %d, %q", status, warned)
	}
	if status, _, warned = call("statuspage", "run", settings); status != cli.ExitUsage || !strings.Contains(warned, "cachet.token is missing") {
		t.Errorf("got %d, %q", status, warned)
	}
}

func TestTheStatusPageStopsOnASignal(t *testing.T) {
	server := httptest.NewServer(&pagefake.Pingdom{Token: "pt"})
	defer server.Close()
	settings := filepath.Join(t.TempDir(), "statuspage.yaml")
	text := "pingdom: {url: " + server.URL + "/api/3.1, token: pt}\ncachet: {url: " + server.URL + ", version: 2, token: ct}\n"
	if err := os.WriteFile(settings, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	i := invoke(nil)
	i.Signals <- syscall.SIGTERM
	if status := i.Run([]string{"statuspage", "run", "--data-dir", t.TempDir(), settings}); status != cli.ExitOK {
		t.Errorf("got status %d and %s", status, i.Err)
	}
}
