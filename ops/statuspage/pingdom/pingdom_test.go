package pingdom_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"ecs/ops/statuspage/pingdom"
	pagefake "ecs/test/fake/statuspage"
)

func account(t *testing.T) (*pagefake.Pingdom, *pagefake.Net, *pingdom.Client) {
	t.Helper()
	p := &pagefake.Pingdom{Token: "secret"}
	n := pagefake.NewNet(map[string]http.Handler{"api.pingdom.com": p})
	c := pingdom.New("", "secret", 0, n)
	if err := c.Create(t.Context(), pingdom.HTTP{Name: "a", Host: "ecs.test", Resolution: 1, URL: "/", Auth: "k:s", Port: 80}); err != nil {
		t.Fatal(err)
	}
	return p, n, c
}

func TestResultsHaveAllPages(t *testing.T) {
	p, _, c := account(t)
	from := time.Date(2026, 5, 1, 0, 0, 0, 0, time.UTC)
	days := 9 // longer than what is asked for at once
	p.SetResults("a", func(from, to time.Time) []pagefake.Result {
		var all []pagefake.Result
		for at := from.Truncate(time.Minute); !at.After(to); at = at.Add(time.Minute) { // "to" included
			all = append(all, pagefake.Result{Time: at.Unix(), Status: "up", ResponseTime: 12, Probe: 3})
		}
		return all
	})
	results, err := c.Results(t.Context(), 1, from, from.AddDate(0, 0, days))
	if err != nil || len(results) != days*24*60 {
		t.Fatalf("got %d results, %v", len(results), err)
	}
	for i, r := range results {
		if want := from.Add(time.Duration(i) * time.Minute); !r.Time.Equal(want) || r.Took != 12*time.Millisecond || r.Probe != 3 {
			t.Fatalf("result %d is %+v, want one of %s", i, r, want)
		}
	}
}

func TestErrorsSayWhichRightIsMissing(t *testing.T) {
	p, n, c := account(t)
	p.ReadOnly = true
	if err := c.Delete(t.Context(), 1); err == nil || !strings.Contains(err.Error(), "Read/Write") || !strings.Contains(err.Error(), "Insufficient permissions") {
		t.Errorf("got %v", err)
	}
	if _, err := pingdom.New("", "wrong", 0, n).Checks(t.Context()); err == nil || !strings.Contains(err.Error(), "pingdom.token") || strings.Contains(err.Error(), "wrong") {
		t.Errorf("got %v, want the setting, but not its value", err)
	}
	n.SetFault(func(*http.Request) pagefake.Fault {
		return pagefake.Fault{Status: http.StatusTooManyRequests, Header: http.Header{
			"Req-Limit-Short": {"Remaining: 0 Time until reset: 90"}, "Req-Limit-Long": {"Remaining: 71994 Time until reset: 2591989"}}}
	})
	if _, err := c.Checks(t.Context()); err == nil || !strings.Contains(err.Error(), "in 1m30s") {
		t.Errorf("got %v, want when the limit is reset", err)
	}
}
