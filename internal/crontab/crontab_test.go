package crontab

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func mustParse(t testing.TB, expression, zone string) *Times {
	t.Helper()
	in, err := Zone(zone)
	if err != nil {
		t.Fatal(err)
	}
	times, err := Parse(expression, in)
	if err != nil {
		t.Fatal(err)
	}
	return times
}

func TestDueTimes(t *testing.T) {
	const layout = "2006-01-02T15:04Z07:00"
	// Each time is the next after the one before it.
	for _, tt := range []struct{ expression, zone, times string }{
		{"30 2 * * *", "Europe/Berlin", "2027-03-27T02:30+01:00 2027-03-28T03:00+02:00 2027-03-29T02:30+02:00"},
		{"30 2 * * *", "Europe/Berlin", "2027-10-30T02:30+02:00 2027-10-31T02:30+02:00 2027-11-01T02:30+01:00"},
		{"30 2 * * *", "Europe/Berlin", "2027-10-31T02:10+01:00 2027-11-01T02:30+01:00"},
		{"0 3 * * *", "Europe/Berlin", "2027-10-30T03:00+02:00 2027-10-31T03:00+01:00 2027-11-01T03:00+01:00"},
		{"0,30 2,3 * * *", "Europe/Berlin", "2027-03-28T01:00+01:00 2027-03-28T03:00+02:00 2027-03-28T03:30+02:00"},
		{"30 * * * *", "America/New_York", "2027-03-14T01:30-05:00 2027-03-14T03:30-04:00"},
		{"@hourly", "America/New_York", "2027-11-07T01:00-04:00 2027-11-07T01:00-05:00 2027-11-07T02:00-05:00"},
		{"@Daily", "America/Sao_Paulo", "2018-11-03T00:00-03:00 2018-11-04T01:00-02:00 2018-11-05T00:00-02:00"},
		{"15 2 * * *", "Australia/Lord_Howe", "2026-10-03T02:15+10:30 2026-10-04T02:30+11:00"},
		{"0 3 * * *", "Europe/Berlin", "2040-12-30T03:00+01:00 2040-12-31T03:00+01:00 2041-01-01T03:00+01:00"},
		{"0 0 29 feb *", "Europe/London", "2096-02-29T00:00Z 2104-02-29T00:00Z"},
		{"30 2 28 3 *", "Europe/Berlin", "2026-03-28T02:30+01:00 2027-03-28T03:00+02:00 2028-03-28T02:30+02:00"},
		{"0 0 13 * fri", "", "2027-01-08T00:00Z 2027-01-13T00:00Z 2027-01-15T00:00Z"},
		{" 0\t0 * * 7\r\n", "utc", "2027-01-03T00:00Z 2027-01-10T00:00Z"},
		{"0 0 * * SAT-SUN", "", "2027-01-03T00:00Z 2027-01-09T00:00Z 2027-01-10T00:00Z"},
		{"*/60 */24 * * *", "", "2027-01-03T00:00Z 2027-01-04T00:00Z"},
		{"0 0 1 */12 *", "", "2027-01-01T00:00Z 2028-01-01T00:00Z"},
		{"0 0/24 * * *", "", "2027-01-03T00:00Z 2027-01-04T00:00Z"},
		{"30/30 * * * *", "", "2027-01-03T00:00Z 2027-01-03T00:30Z 2027-01-03T01:30Z"},
		{"5-10/10,50/15 0 */31 DEC/3 *", "", "2027-01-01T00:00Z 2027-12-01T00:05Z 2027-12-01T00:50Z 2028-12-01T00:05Z"},
		{"0 0 * * 1/7,sat/2", "", "2027-01-03T00:00Z 2027-01-04T00:00Z 2027-01-09T00:00Z 2027-01-11T00:00Z"},
		{"0 0 * JUL/12 wed/7", "", "2027-01-03T00:00Z 2027-07-07T00:00Z"},
		{"0 0 1-7 * */7", "", "2027-01-06T00:00Z 2027-01-07T00:00Z 2027-01-10T00:00Z"},
		{"0 0 * * 1/2", "", "2027-01-08T00:00Z 2027-01-10T00:00Z 2027-01-11T00:00Z"},
		{"0 0 L * *", "", "2027-01-31T00:00Z 2027-02-28T00:00Z"},
	} {
		times, all := mustParse(t, tt.expression, tt.zone), strings.Fields(tt.times)
		at, _ := time.Parse(layout, all[0])
		for _, want := range all[1:] {
			if at = times.Next(at); at.Format(layout) != want {
				t.Errorf("%q in %s: got %s, want %s", tt.expression, tt.zone, at.Format(layout), want)
			}
		}
	}
}

func TestMistakesAreRefusedWithAnExample(t *testing.T) {
	for _, bad := range []string{"", "0", "0 3 * *", "0 0 3 * * *", "60 3 * * *", "0 24 * * *", "*/0 * * * *", "*/90 * * * *", "0 0 30 2 *", ", * * * *", "0 0 * , *",
		"@every 1h", "@reboot", "daily", "CRON_TZ=Asia/Tokyo 0 3 * * *", "TZ=", "0 3 * * * backup.sh", strings.Repeat("1,", 999) + "1 * * * *"} {
		if _, err := Parse(bad, time.UTC); err == nil || !strings.Contains(err.Error(), `"0 3 * * *"`) {
			t.Errorf("%.30q: got %v", bad, err)
		}
	}
	for _, bad := range []string{"Berlin", "Europe", "Local", "localtime", "CEST", "+02:00", "UTC+2", "../UTC", "Europe//Berlin", "right/UTC"} {
		if _, err := Zone(bad); err == nil || !strings.Contains(err.Error(), "Europe/Berlin or") {
			t.Errorf("%q: got %v", bad, err)
		}
	}
}

func TestRefusalsNameTheirCause(t *testing.T) {
	for bad, want := range map[string]string{
		"H 3 * * *": "Jenkins", "H/15 * * * *": "Jenkins", "0 H(0-7) * * *": "Jenkins", "0~30 3 * * *": "random",
		"*/90 * * * *": "starts again", "0 */48 * * *": "starts again", "0 0 * * */14": "starts again",
		"0 0 * * mon#1/2": "no step", "0 0 L-3/2 * *": "no step", "0 0 l/2 * *": "no step", "0 0 15W/2 * *": "no step",
		"0 0 * * fri#L/2": "no step",
	} {
		if _, err := Parse(bad, time.UTC); err == nil || !strings.Contains(strings.TrimPrefix(err.Error(), `"`+bad), want) {
			t.Errorf("%q: got %v, want %q", bad, err, want)
		}
	}
}

func TestExpressionsThatMisleadAreRefusedUnlessCronTakesThemAlike(t *testing.T) {
	for expression, want := range map[string]string{
		"0 0 1-7 * */7": "write 0-6/7", "0 0 */2 * mon": "write 1-31/2", "0 0 * * 1/2": "write 1-6/2",
		"0 0 * * tue,FRI/2": "FRI-7/2", "0 0 * * 1/1": "Sunday", "0 24/6 * * *": "write */6",
		"0 0 1-7 * sun": "warning", "0 0 L * fri": "warning", "0 0 1-7 * 0-6/7": "warning", "0 0 1-31/2 * mon": "warning",
		"0 0 * * sun#1": "", "0 0 1-7 * ?": "", "0 0 * * */2": "", "0 0 * * 0/2": "", "0 0 * * 2/2": "", "0 0 * * FRI-7/2": "",
		"0 0 * * 1-7/2": "", "0 0 * * 1-6/2": "", "0 0 */1 * mon": "", "@weekly": "", "30/30 * * * *": "",
	} {
		got := ""
		if err := CheckNew(expression); err != nil {
			got = err.Error()
		} else if Warning(expression) != "" {
			got = "warning"
		}
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%q: got %q, want %q", expression, got, want)
		}
		if _, err := Parse(expression, time.UTC); err != nil {
			t.Errorf("a stored schedule with %q would stop: %v", expression, err)
		}
	}
}

// The reference walks through the minutes around a change of the clocks, as a cron daemon does.
func TestNextAndLatestAgreeWithAWalkThroughTheMinutes(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	zones := []string{"Europe/Berlin", "America/New_York", "America/Santiago", "Australia/Lord_Howe", "Pacific/Chatham", "Antarctica/Troll"}
	for range 60 {
		minute, hour, hourly := 15*rng.IntN(4), (23+rng.IntN(5))%24, rng.IntN(3) == 0
		expression := fmt.Sprintf("%d %d * * *", minute, hour)
		if hourly {
			expression = fmt.Sprint(minute, " * * * *")
		}
		times := mustParse(t, expression, zones[rng.IntN(len(zones))])
		_, change := time.Date(2026+rng.IntN(20), time.Month(1+rng.IntN(12)), 15, 0, 0, 0, 0, times.zone).ZoneBounds()
		from := change.Truncate(time.Hour).Add(-30 * time.Hour)
		highest, first, last := reading(from), times.Next(from), time.Time{}
		for at := from.Add(15 * time.Minute); at.Before(change.Add(30 * time.Hour)); at = at.Add(15 * time.Minute) {
			due := hourly && at.Minute() == minute
			for !hourly && highest.Before(reading(at)) {
				highest = highest.Add(time.Minute)
				due = due || highest.Minute() == minute && highest.Hour() == hour
			}
			if due {
				last = at
			}
			if next := times.Next(at.Add(-1)); next.Equal(at) != due || !last.IsZero() && !times.Latest(first, at.Add(7)).Equal(last) {
				t.Fatalf("%q in %s at %s: the next time is %s and the latest %s, but the walk has %s", expression, times.zone, at, next, times.Latest(first, at), last)
			}
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, seed := range []string{"0 3 * * *", "*/15 8-17 * jan-mar mon-fri", "@weekly", "0 0 L * *", "0 0 * 2 1#5", "0 0 15W * ?"} {
		f.Add(seed, "Europe/Berlin", uint32(1_800_000_000))
	}
	f.Fuzz(func(t *testing.T, expression, name string, seconds uint32) {
		zone, err := Zone(name)
		if err != nil {
			zone = time.UTC
		}
		times, err := Parse(expression, zone)
		if err != nil {
			return
		}
		at := time.Unix(int64(seconds)+1e9, 0)
		if next := times.Next(at); !next.After(at) || times.Next(next).Sub(next) < time.Minute {
			t.Errorf("after %s come %s and %s", at, next, times.Next(next))
		}
	})
}
