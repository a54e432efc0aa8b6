package api

import (
	"testing"
	"time"

	"ecs/test/cases"
)

func TestDurationsMayHaveDays(t *testing.T) {
	type example struct {
		Text    string
		Seconds *float64
	}
	for _, c := range append(cases.Read[example](t, "durations.json"), example{Text: "106752d"}, example{Text: "213504d"}, example{Text: "106751d24h"}) {
		if got, err := ParseDuration(c.Text); (err == nil) != (c.Seconds != nil) || err == nil && got.Seconds() != *c.Seconds {
			t.Errorf("%s: got %s, %v", c.Text, got, err)
		}
	}
}

// FuzzDuration checks that Go's durations keep their meaning, and that an earlier release can read what is sent.
func FuzzDuration(f *testing.F) {
	f.Add("1.5d12h")
	f.Add("-1m3ns")
	f.Fuzz(func(t *testing.T, text string) {
		got, err := ParseDuration(text)
		if want, refused := time.ParseDuration(text); refused == nil && (err != nil || got != want) {
			t.Fatalf("got %s, %v, want %s", got, err, want)
		}
		if sent, err := time.ParseDuration(Duration(got).String()); err != nil || sent != got {
			t.Fatalf("%s is sent as %s: %v", got, sent, err)
		}
	})
}
