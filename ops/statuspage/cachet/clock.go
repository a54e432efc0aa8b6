package cachet

import (
	"fmt"
	"time"
)

// clock turns the times that Cachet shows, which have no zone, into those at which the points
// were measured.
type clock struct {
	zone    *time.Location
	shifted bool // see dialect
	// added has the point that was added last to each metric. Its time is known even if the zone
	// is wrong, or if a change of the clocks gives two times the same text.
	added map[int]reading
}

type reading struct {
	shown string
	at    time.Time
}

// zoneStep is a little less than the 15 minutes by which time zones differ at least. A smaller
// difference is that of a point which Cachet has merged with another one.
const zoneStep = 14 * time.Minute

// ZoneError means that the configured time zone is not that of Cachet's points.
type ZoneError struct{ fault, remedy string }

// Error implements error.
func (e *ZoneError) Error() string { return e.fault + ": " + e.remedy }

const (
	setZone    = "set cachet.timezone to APP_TIMEZONE in Cachet's file .env, not to the zone on its dashboard"
	removeZone = "remove cachet.timezone from the settings, because this Cachet keeps its points in UTC"
)

// read returns the time that a text means in a Cachet with this zone.
func (c *clock) read(shown string, zone *time.Location) (time.Time, error) {
	if !c.shifted {
		return parse(shown, zone)
	}
	at, err := parse(shown, time.UTC)
	_, offset := at.In(zone).Zone()
	return at.Add(time.Duration(offset) * time.Second), err
}

func parse(shown string, zone *time.Location) (time.Time, error) {
	at, err := time.ParseInLocation(time.DateTime, shown, zone)
	if err != nil {
		return time.Time{}, fmt.Errorf("read the time of a point from Cachet: %w", err)
	}
	return at, nil
}

// recall returns the time of a point that a metric has.
func (c *clock) recall(metric int, shown string) (time.Time, error) {
	if last, known := c.added[metric]; known && last.shown == shown {
		return last.at, nil
	}
	at, err := c.read(shown, c.zone)
	if err != nil || time.Until(at) < zoneStep {
		return at, err
	}
	remedy := setZone
	if c.zone != time.UTC {
		remedy += "; remove the setting for Cachet 2.3, and for Cachet 3 from before 21 August 2026"
	}
	return time.Time{}, &ZoneError{fmt.Sprintf("Cachet's metric %d has a point of %s, which is in the future", metric, shown), remedy}
}

// learn notes how Cachet shows the time of a new point, and checks the zone with it.
func (c *clock) learn(metric int, shown string, at time.Time) error {
	read, err := c.read(shown, c.zone)
	if err != nil {
		return err
	}
	c.added[metric] = reading{shown, at}
	_, before := at.Add(-24 * time.Hour).In(c.zone).Zone()
	_, after := at.Add(24 * time.Hour).In(c.zone).Zone()
	if read.Sub(at).Abs() < zoneStep || before != after { // a change of the clocks proves nothing
		return nil
	}
	remedy := setZone
	if utc, _ := c.read(shown, time.UTC); utc.Sub(at).Abs() < zoneStep { // the text was read above
		remedy = removeZone
	}
	return &ZoneError{fmt.Sprintf("Cachet shows a point of %s UTC as %s", at.UTC().Format(time.DateTime), shown), remedy}
}
