package run

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ecs/proto/api"
)

func TestRunOutlastsAnOutageThatItsTaskOutlasts(t *testing.T) {
	down := errors.New("connection refused")
	for _, c := range []struct {
		name          string
		lease, outage time.Duration
		cause         error
		want          []string // the IDs of the events, and then the error
		notices       int
	}{
		{"a reboot", 5 * time.Minute, 4 * time.Minute, down, []string{"1", "2"}, 1},
		{"no leader", 5 * time.Minute, time.Minute, &api.Problem{Status: 503}, []string{"1", "2"}, 1},
		{"too long", 5 * time.Minute, 6 * time.Minute, down, []string{"1", "error"}, 1},
		{"a short task", 10 * time.Second, time.Minute, down, []string{"1", "error"}, 0},
		{"a refusal", 5 * time.Minute, time.Minute, &api.Problem{Status: 404}, []string{"1", "error"}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			back := time.Now().Add(c.outage)
			follow := func(after string) events {
				return func(yield func(api.Event, error) bool) {
					if after == "" && !yield(api.Event{ID: "1", Task: &api.Task{Spec: api.Spec{Lease: api.Duration(c.lease)}}}, nil) {
						return
					}
					if time.Sleep(20 * time.Second); time.Now().Before(back) {
						yield(api.Event{}, c.cause)
					} else {
						yield(api.Event{ID: "2"}, nil)
					}
				}
			}
			var got []string
			notices := 0
			for e, err := range outlastOutages(t.Context(), follow, func(string, ...any) { notices++ }) {
				if err != nil {
					e.ID = "error"
				}
				got = append(got, e.ID)
			}
			if !slices.Equal(got, c.want) || notices != c.notices {
				t.Errorf("%s: got %v and %d notices, want %v and %d", c.name, got, notices, c.want, c.notices)
			}
		})
	}
}
