package statuspage

import (
	"reflect"
	"strings"
	"testing"
	"time"

	pagefake "ecs/test/fake/statuspage"
)

// The period is given in another time zone than the results, and longer than a page of them.
func TestMeasure(t *testing.T) {
	w := newWorld(2)
	s := w.settings(t)
	if err := Setup(t.Context(), s, w, w.say); err != nil {
		t.Fatal(err)
	}
	from, err := ParseTime("2026-04-01T09:00:00-05:00", time.UTC)
	if err != nil {
		t.Fatal(err)
	}
	to := from.AddDate(0, 0, 10)
	// at returns the hours since the beginning.
	at := func(r pagefake.Result) float64 { return time.Unix(r.Time, 0).Sub(from).Hours() }
	each := func(change func(*pagefake.Result)) func(from, to time.Time) []pagefake.Result {
		return func(from, to time.Time) []pagefake.Result {
			var all []pagefake.Result
			for at := from.Truncate(5 * time.Minute).Add(5 * time.Minute); !at.After(to); at = at.Add(5 * time.Minute) {
				r := pagefake.Result{Time: at.Unix(), Status: "up", ResponseTime: 100}
				change(&r)
				all = append(all, r)
			}
			return all
		}
	}
	w.pingdom.SetResults(s.taskCheck(), each(func(r *pagefake.Result) {
		switch h := at(*r); {
		case h >= 1 && h < 3:
			*r = pagefake.Result{Time: r.Time, Status: "down", Description: "HTTP Error 503"}
		case h >= 10 && h < 11:
			r.ResponseTime = 5100 // 5 s more than the other request: the threshold
		case h >= 20 && h < 21:
			r.ResponseTime = 5099
		case h >= 30 && h < 40:
			r.Status = "unknown"
		}
	}))
	w.pingdom.SetResults(s.noopCheck(), each(func(r *pagefake.Result) {
		if h := at(*r); h >= 2 && h < 4 {
			*r = pagefake.Result{Time: r.Time, Status: "down", Description: "Timeout"}
		}
	}))
	a, err := Measure(t.Context(), s, w, from, to)
	if err != nil {
		t.Fatal(err)
	}
	hours := func(n int) time.Time { return from.Add(time.Duration(n) * time.Hour) }
	want := []Outage{{hours(1), hours(4), "a task failed: HTTP Error 503"},
		{hours(10), hours(11), "a task took 5s longer than a request that does nothing"}}
	if !reflect.DeepEqual(a.Outages, want) {
		t.Errorf("got %v, want %v", a.Outages, want)
	}
	if a.Measured != 230*time.Hour || a.Available != 226*time.Hour {
		t.Errorf("got %s of %s, want 226h of 230h", a.Available, a.Measured)
	}
	if p, _ := a.Percent(); p < 98.26 || p > 98.27 {
		t.Errorf("got %f %%", p)
	}
	if _, err := Measure(t.Context(), s, w, to, from); err == nil || !strings.Contains(err.Error(), "is empty") {
		t.Errorf("got %v for a period that ends before it begins", err)
	}
}

// A failure that the second probe does not see is neither an outage nor a time without results.
// The API's reference spells its status in two ways.
func TestOnlyConfirmedFailuresCount(t *testing.T) {
	for _, status := range []string{"unconfirmed", "unconfirmed_down"} {
		w := newWorld(2)
		s := w.settings(t)
		if err := Setup(t.Context(), s, w, w.say); err != nil {
			t.Fatal(err)
		}
		from := time.Date(2026, 4, 1, 0, 0, 0, 0, time.UTC)
		// For each minute in which the first probe fails, second has the result of the second probe.
		results := func(second map[int]string) func(_, _ time.Time) []pagefake.Result {
			return func(_, _ time.Time) []pagefake.Result {
				var all []pagefake.Result
				for minute := 0; minute <= 60; minute += 5 {
					r := pagefake.Result{Time: from.Unix() + int64(60*minute), Status: "up", ResponseTime: 100}
					if opinion, asked := second[minute]; asked {
						all = append(all, pagefake.Result{Time: r.Time, Status: status, Description: "Timeout"})
						r.Probe, r.Time, r.Status, r.Description = 1, r.Time+30, opinion, "HTTP Error 503"
					}
					all = append(all, r)
				}
				return all
			}
		}
		w.pingdom.SetResults(s.taskCheck(), results(map[int]string{10: "up", 40: "down"}))
		w.pingdom.SetResults(s.noopCheck(), results(map[int]string{20: "up"}))
		a, err := Measure(t.Context(), s, w, from, from.Add(time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		want := []Outage{{from.Add(40*time.Minute + 30*time.Second), from.Add(45 * time.Minute), "a task failed: HTTP Error 503"}}
		if !reflect.DeepEqual(a.Outages, want) || a.Measured != time.Hour {
			t.Errorf("%s: got %v in %s, want %v in 1h", status, a.Outages, a.Measured, want)
		}
	}
}

func TestTimesWithoutResultsAreNotCounted(t *testing.T) {
	from := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	a := available(nil, nil, from, from.Add(time.Hour), time.Minute, time.Second)
	if _, measured := a.Percent(); measured || len(a.Outages) != 0 {
		t.Errorf("got %+v", a)
	}
}

func TestParseTime(t *testing.T) {
	zone := time.FixedZone("here", 3600)
	for text, want := range map[string]string{
		"2026-04-30":                "2026-04-30T00:00:00+01:00",
		"2026-04-30 09:00":          "2026-04-30T09:00:00+01:00",
		"2026-04-30T09:00:01":       "2026-04-30T09:00:01+01:00",
		"2016-04-30T09:00:00-05:00": "2016-04-30T09:00:00-05:00",
	} {
		if at, err := ParseTime(text, zone); err != nil || at.Format(time.RFC3339) != want {
			t.Errorf("%s: got %s, %v, want %s", text, at, err, want)
		}
	}
	if _, err := ParseTime("yesterday", zone); err == nil || !strings.Contains(err.Error(), "write it like") {
		t.Errorf("got %v", err)
	}
}
