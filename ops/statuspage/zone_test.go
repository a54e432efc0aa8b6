package statuspage

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // for machines without the zones
)

// clockChanges has times shortly before the clocks changed east and west of UTC in 2000, the
// year in which simulated time begins.
var clockChanges = []struct {
	name, zone string
	at         time.Time
}{
	{"east in spring", "Europe/Berlin", time.Date(2000, 3, 26, 0, 30, 0, 0, time.UTC)},
	{"east in autumn", "Europe/Berlin", time.Date(2000, 10, 28, 23, 30, 0, 0, time.UTC)},
	{"west in spring", "America/New_York", time.Date(2000, 4, 2, 1, 30, 0, 0, time.UTC)},
	{"west in autumn", "America/New_York", time.Date(2000, 10, 29, 4, 30, 0, 0, time.UTC)},
}

// moveTo sets Cachet's APP_TIMEZONE, and returns the right value of cachet.timezone.
func (w *world) moveTo(t *testing.T, zone string) string {
	t.Helper()
	var err error
	if w.cachet.Zone, err = time.LoadLocation(zone); err != nil {
		t.Fatal(err)
	}
	if w.cachet.Early {
		return "UTC"
	}
	return zone
}

// copied checks that a metric of each kind has each point once.
func (w *world) copied(t *testing.T, s *Settings, began time.Time) {
	t.Helper()
	end := time.Now().Add(-20 * time.Minute)
	w.complete(t, s.Name+" API response time", time.Minute, began, end)
	w.complete(t, s.insideMetric(), time.Minute, began.Add(-time.Minute), end)
}

func TestANewLeaderReadsTimesInCachetsZone(t *testing.T) {
	for _, zone := range []string{"Europe/Berlin", "America/New_York"} {
		t.Run(zone, func(t *testing.T) {
			eachRelease(t, func(t *testing.T, w *world) {
				w.zone = w.moveTo(t, zone)
				began := time.Now()
				s, stop := w.start(t)
				defer stop()
				pass(30*time.Minute + 30*time.Second)
				w.leader.Store("c2")
				pass(time.Hour)
				if said := w.heard(); said != "" {
					t.Errorf("got %q without a fault", said)
				}
				w.complete(t, s.Name+" API response time", time.Minute, began, time.Now().Add(-20*time.Minute))
			})
		})
	}
}

func TestAChangeOfTheClocksCostsNoPoint(t *testing.T) {
	for _, z := range clockChanges {
		t.Run(z.name, func(t *testing.T) {
			eachRelease(t, func(t *testing.T, w *world) {
				w.zone = w.moveTo(t, z.zone)
				pass(time.Until(z.at))
				s, stop := w.start(t)
				defer stop()
				pass(3 * time.Hour)
				if said := w.heard(); said != "" {
					t.Errorf("got %q without a fault", said)
				}
				w.copied(t, s, z.at)
			})
		})
	}
}

// The leader goes on without duplicates, and it and the next one say what to change.
func TestAWrongZoneIsReportedWithItsRemedy(t *testing.T) {
	for _, zone := range []string{"Europe/Berlin", "America/New_York"} {
		t.Run(zone, func(t *testing.T) {
			eachRelease(t, func(t *testing.T, w *world) {
				remedy := "set cachet.timezone to APP_TIMEZONE"
				if w.moveTo(t, zone) == "UTC" {
					w.zone, remedy = zone, "remove cachet.timezone"
				}
				began := time.Now()
				s, stop := w.start(t)
				defer stop()
				pass(40*time.Minute + 30*time.Second)
				if said := w.heard(); !strings.Contains(said, remedy) || strings.Contains(said, "works again") {
					t.Errorf("got %q, want %q", said, remedy)
				}
				w.copied(t, s, began)
				w.leader.Store("c2")
				pass(5 * time.Minute)
				if said := w.heard(); !strings.Contains(said, "cachet.timezone") {
					t.Errorf("got %q from the next leader", said)
				}
			})
		})
	}
}
