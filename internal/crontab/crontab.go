// Package crontab computes the due times of a cron expression in a time zone. It also has what else a crontab's
// user expects: the zone's file for the programs, and the refusal of spellings that mean something else here.
//
// When the zone's clocks change, it does what Debian's cron does. An expression that names its hours keeps its number
// of runs per day: a time that the clocks skip is due at the moment of the change, and a time that they repeat is due only
// the first time. An expression for every hour keeps its interval instead.
package crontab

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // for machines without zone files

	cron "github.com/netresearch/go-cron"

	"ecs/internal/lazy"
)

// maxLength is the longest expression in bytes. It is enough to list every value of every field.
const maxLength = 512

// DowOrDom gives the two fields for days the meaning that they have in a crontab.
var parser = cron.MustNewParser(cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor | cron.Extended | cron.DowOrDom)

// Times are the due times of one expression. They are immutable.
type Times struct {
	// wall is asked only about UTC, which stands for the readings of the zone's clocks.
	wall *cron.SpecSchedule
	zone *time.Location
}

// Parse parses the five fields of a crontab, or a word such as @daily. The error has an example.
func Parse(expression string, zone *time.Location) (*Times, error) {
	wall, err := parseFields(strings.TrimSpace(expression))
	if err != nil {
		return nil, fmt.Errorf(`%.80q is not a schedule: %.200s; write minute, hour, day of the month, month and day of the week, `+
			`as in "0 3 * * *" for 03:00 every day, or "*/15 8-17 * * mon-fri"`, expression, err)
	}
	return &Times{wall, zone}, nil
}

func parseFields(expression string) (*cron.SpecSchedule, error) {
	switch n := len(strings.Fields(expression)); {
	case len(expression) > maxLength:
		return nil, fmt.Errorf("it is longer than %d bytes", maxLength)
	case strings.Contains(expression, "TZ="):
		return nil, errors.New("its time zone belongs in --time-zone (time_zone in the API)")
	case strings.HasPrefix(expression, "@"):
		parsed, _ := parser.Parse(strings.ToLower(expression))
		wall, ok := parsed.(*cron.SpecSchedule)
		if !ok {
			return nil, errors.New("the only words are @hourly, @daily, @weekly, @monthly and @yearly")
		}
		wall.Location = time.UTC
		return wall, nil
	case n != 5:
		return nil, fmt.Errorf("it needs 5 fields, but has %d", n)
	}
	fields := strings.Fields(expression)
	for i, field := range fields {
		respelled, err := respell(i, field)
		if err != nil {
			return nil, err
		}
		fields[i] = respelled
	}
	parsed, err := parser.Parse("TZ=UTC " + strings.Join(fields, " "))
	if word, ok := errors.AsType[*strconv.NumError](err); ok {
		err = fmt.Errorf("%q is neither a number nor a name that its field can have", word.Num)
	}
	if err != nil {
		return nil, err
	}
	wall := parsed.(*cron.SpecSchedule)
	wall.MaxSearchYears = 50 // the fifth Monday of a February can be 40 years away
	// The search for a minute or an hour that does not exist would take seconds.
	if wall.Minute == 0 || wall.Hour == 0 || wall.Next(time.Unix(0, 0).UTC()).IsZero() {
		return nil, errors.New("no such time exists")
	}
	return wall, nil
}

var (
	// zoneName leaves out the other files of a machine's zone directory, such as localtime, and other paths to one file.
	zoneName = lazy.Regexp(`^[A-Z][\w+-]{0,30}(/[A-Z][\w+-]{0,30}){0,2}$`)
	zones    sync.Map // by name, because each takes some KiB and thousands of schedules may have the same
)

// Zone returns the time zone with a name of the IANA database, or UTC for "". The error has an example.
func Zone(name string) (*time.Location, error) {
	if name == "" || strings.EqualFold(name, "UTC") {
		return time.UTC, nil
	}
	if zone, known := zones.Load(name); known {
		return zone.(*time.Location), nil
	}
	if zoneName().MatchString(name) && name != "Local" {
		if zone, err := time.LoadLocation(name); err == nil {
			zones.Store(name, zone)
			return zone, nil
		}
	}
	return nil, fmt.Errorf("%.80q is not a time zone: write a region and a city with their capital letters, as in Europe/Berlin or America/New_York, or UTC", name)
}

// ParseIn is like Parse, but takes the name of the zone.
func ParseIn(expression, zoneName string) (*Times, error) {
	zone, err := Zone(zoneName)
	if err != nil {
		return nil, err
	}
	return Parse(expression, zone)
}

// In returns t in the zone.
func (x *Times) In(t time.Time) time.Time { return t.In(x.zone) }

// Next returns the first due time after t, in the zone.
func (x *Times) Next(t time.Time) time.Time {
	const allHours = 1<<24 - 1
	namesHours := x.wall.Hour&allHours != allHours
	// Each round looks at one period in which the zone has a constant offset.
	for from := t.Truncate(time.Second).Add(time.Second).In(x.zone); ; {
		start, end := zoneBounds(from)
		shown := reading(from).Add(-time.Second)
		// Go on from the last reading before the change. That includes the skipped times, and leaves out the repeated ones.
		if before := reading(start.Add(-time.Second)); namesHours && (from.Equal(start) || before.After(shown)) {
			shown = before
		}
		due := from.Add(max(0, x.wall.Next(shown).Sub(reading(from))))
		if end.IsZero() || due.Before(end) {
			return due
		}
		// No change of the clocks moves a due time by two days, so the periods before that need no search.
		if from = end; due.Sub(end) > 48*time.Hour {
			from = due.Add(-48 * time.Hour)
		}
	}
}

// zoneBounds is t.ZoneBounds with an end that is zero or after t.
func zoneBounds(t time.Time) (start, end time.Time) {
	start, end = t.ZoneBounds()
	if !end.IsZero() && !end.After(t) { // Go reports that on the last day of some leap years
		end = end.Add(24 * time.Hour)
	}
	return start, end
}

// reading returns the time in UTC that looks as t does in its own zone.
func reading(t time.Time) time.Time {
	_, offset := t.Zone()
	return t.UTC().Add(time.Duration(offset) * time.Second)
}

// Latest returns the last due time that is not after t. first must be a due time that is not after t either. Its
// cost does not grow with the number of due times between the two.
func (x *Times) Latest(first, t time.Time) time.Time {
	for first.Before(t) {
		middle := first.Add(t.Sub(first) / 2)
		if next := x.Next(middle); next.After(t) {
			t = middle.Truncate(time.Second)
		} else {
			first = next
		}
	}
	return first
}
