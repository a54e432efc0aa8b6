package cachet_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ecs/ops/statuspage/cachet"
	pagefake "ecs/test/fake/statuspage"
)

func page(t *testing.T, version int, c cachet.Config, zone *time.Location) (*pagefake.Cachet, *cachet.Client) {
	t.Helper()
	s := &pagefake.Cachet{Version: version, Token: "secret", Zone: zone}
	c.URL, c.Version, c.Transport = "https://status.test/", version, pagefake.NewNet(map[string]http.Handler{"status.test": s})
	if c.Token == "" {
		c.Token = "secret"
	}
	client, err := cachet.New(c)
	if err != nil {
		t.Fatal(err)
	}
	return s, client
}

func TestBothVersions(t *testing.T) {
	berlin := time.FixedZone("CEST", 7200)
	for _, version := range []int{2, 3} {
		t.Run(fmt.Sprint(version), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, c := page(t, version, cachet.Config{Zone: berlin}, berlin)
				for i := range 101 { // two pages
					if err := c.CreateComponent(t.Context(), fmt.Sprint("part ", i), "about"); err != nil {
						t.Fatal(err)
					}
				}
				all, err := c.Components(t.Context())
				if err != nil || len(all) != 101 || all[100].Name != "part 100" || all[100].Status != cachet.Operational {
					t.Fatalf("got %d components, %v", len(all), err)
				}
				if err := c.SetStatus(t.Context(), all[0], cachet.Unknown); err != nil {
					t.Fatal(err)
				}
				if got := s.Components()["part 0"]; got != map[int]int{2: 0, 3: 5}[version] {
					t.Errorf("the number of unknown is %d", got)
				}
				if all, err = c.Components(t.Context()); err != nil || all[0].Status != cachet.Unknown {
					t.Errorf("got %v, %v", all[0], err)
				}
				points(t, c)
			})
		})
	}
}

func points(t *testing.T, c *cachet.Client) {
	t.Helper()
	if err := c.CreateMetric(t.Context(), "time", "ms", "about"); err != nil {
		t.Fatal(err)
	}
	metrics, err := c.Metrics(t.Context())
	if err != nil || len(metrics) != 1 || metrics[0].Threshold != cachet.EachMinute {
		t.Fatalf("got %v, %v", metrics, err)
	}
	id := metrics[0].ID
	if at, err := c.Latest(t.Context(), id); err != nil || !at.IsZero() {
		t.Errorf("got %s, %v for a metric without points", at, err)
	}
	minute := time.Now().Add(-time.Hour).Truncate(time.Minute)
	for i := range 3 {
		if err := c.Add(t.Context(), id, minute.Add(time.Duration(i)*time.Minute), 7); err != nil {
			t.Fatal(err)
		}
	}
	if at, err := c.Latest(t.Context(), id); err != nil || !at.Equal(minute.Add(2*time.Minute)) {
		t.Errorf("the newest point is of %s, %v; want %s", at, err, minute.Add(2*time.Minute))
	}
}

func TestAWrongTimeZoneIsNoticed(t *testing.T) {
	_, c := page(t, 3, cachet.Config{}, time.FixedZone("CEST", 7200))
	if err := c.CreateMetric(t.Context(), "time", "ms", "about"); err != nil {
		t.Fatal(err)
	}
	var wrong *cachet.ZoneError
	if err := c.Add(t.Context(), 1, time.Now().Truncate(time.Minute), 1); !errors.As(err, &wrong) || !strings.Contains(err.Error(), "cachet.timezone") {
		t.Errorf("got %v", err)
	}
}

func TestErrorsNameTheToken(t *testing.T) {
	for _, version := range []int{2, 3} {
		_, c := page(t, version, cachet.Config{Token: "wrong"}, nil)
		if err := c.CreateMetric(t.Context(), "time", "ms", "about"); err == nil || !strings.Contains(err.Error(), "cachet.token") || !strings.Contains(err.Error(), "401") {
			t.Errorf("version %d: got %v", version, err)
		}
	}
	if _, err := cachet.New(cachet.Config{Version: 1}); err == nil {
		t.Error("version 1 was accepted")
	}
}

// No answer makes the client panic, or take a time in the future for that of the newest point.
func FuzzAnswers(f *testing.F) {
	f.Add(`{"meta":{"pagination":{"total":2}},"data":[{"status":"3","created_at":"2026-03-29 02:30:00"}]}`)
	f.Add(`{"data":[{"attributes":{"status":{"value":5},"created":{"string":"9999-01-01 00:00:00"}}}]}`)
	f.Add(`{"data":{"created_at":"2026-03-29 02:30:00"}}`)
	f.Fuzz(func(t *testing.T, body string) {
		net := pagefake.NewNet(map[string]http.Handler{"status.test": http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/components") && r.URL.Query().Get("page") != "1" {
				fmt.Fprint(w, "{}") // the end of the list
				return
			}
			fmt.Fprint(w, body)
		})})
		for _, version := range []int{2, 3} {
			c, err := cachet.New(cachet.Config{URL: "https://status.test", Version: version, Zone: time.FixedZone("CEST", 7200), Transport: net})
			if err != nil {
				t.Fatal(err)
			}
			if at, _ := c.Latest(t.Context(), 1); time.Until(at) > time.Hour {
				t.Errorf("version %d: got %s", version, at)
			}
			_ = c.Add(t.Context(), 1, time.Now(), 1) // any error is right
			_, _ = c.Components(t.Context())
		}
	})
}
