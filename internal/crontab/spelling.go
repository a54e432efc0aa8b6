package crontab

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	cron "github.com/netresearch/go-cron"

	"ecs/internal/lazy"
)

// The positions of the fields for days.
const (
	dayOfMonth = 2
	dayOfWeek  = 4
)

// values has the lowest value of each field, and how many different values the field has.
var values = [5]struct{ lowest, count int }{{0, 60}, {0, 24}, {1, 31}, {1, 12}, {0, 7}}

// random matches the parts with which Jenkins and OpenBSD choose a value themselves.
var random = lazy.Regexp(`^H|~`)

// dayInMonth matches the parts such as L-3, 15W and mon#1, which stand for one day of each month.
var dayInMonth = lazy.Regexp(`(?i)^L|\dW|#`)

// parsePart parses one part of a field's list, with stars in the other fields. It returns nil if the parser refuses it.
func parsePart(field int, part string) *cron.SpecSchedule {
	fields := slices.Repeat([]string{"*"}, len(values))
	fields[field] = part
	parsed, _ := parser.Parse("TZ=UTC " + strings.Join(fields, " "))
	wall, _ := parsed.(*cron.SpecSchedule)
	return wall
}

// respell returns a field in a form that the parser takes. The parser refuses a step that leaves only the first value
// of its range, as in 30/30, although cron and Kubernetes take it.
func respell(field int, text string) (string, error) {
	parts := strings.Split(text, ",")
	for i, part := range parts {
		if random().MatchString(part) {
			return "", errors.New("the H of Jenkins and the ~ of OpenBSD stand for a random value, so choose a number in their place")
		}
		span, after, _ := strings.Cut(part, "/")
		step, _ := strconv.Atoi(after) // the parser explains a step that is no number
		if step < 2 || parsePart(field, part) != nil || parsePart(field, span) == nil {
			continue
		}
		if dayInMonth().MatchString(span) {
			return "", fmt.Errorf("%s can have no step, so put the step into the field for the month", span)
		}
		if step > values[field].count {
			return "", fmt.Errorf("%s cannot mean every %d, because its field starts again after %d values",
				part, step, values[field].count)
		}
		parts[i], _, _ = strings.Cut(span, "-")
		if span == "*" || span == "?" {
			parts[i] = strconv.Itoa(values[field].lowest)
		}
	}
	return strings.Join(parts, ","), nil
}

// NeedsNewParser reports whether a valid expression is one that releases up to 1.4.0 refuse.
func NeedsNewParser(expression string) bool {
	for i, field := range strings.Fields(expression) {
		wasKnown := i == 0 && field == "*/60" || i == 1 && field == "*/24"
		if respelled, _ := respell(i, field); respelled != field && !wasKnown {
			return true
		}
	}
	return false
}

// restrictsBothDays reports whether a day is due if it matches either of the two fields for days.
func restrictsBothDays(wall *cron.SpecSchedule) bool {
	const star = 1 << 63 // the parser's bit for a field without a restriction
	return (wall.Dom|wall.Dow)&star == 0
}

// Warning says where a valid expression has the same times as in cron, but probably not those that its author expects.
func Warning(expression string) string {
	fields := strings.Fields(expression)
	wall, err := parseFields(strings.TrimSpace(expression))
	if err != nil || len(fields) != len(values) || !restrictsBothDays(wall) {
		return ""
	}
	return fmt.Sprintf("the schedule runs on each day that matches either the day of the month "+
		`%s or the weekday %s; for a day such as the month's first Sunday, write "0 0 * * sun#1"`,
		fields[dayOfMonth], fields[dayOfWeek])
}

// CheckNew refuses an expression that Parse refuses, or on whose meaning cron and Kubernetes do not agree. Parse still
// takes the latter, because stored schedules may have them.
func CheckNew(expression string) error {
	times, err := Parse(expression, time.UTC)
	fields := strings.Fields(expression)
	if err != nil || len(fields) != len(values) {
		return err
	}
	for i, field := range fields {
		for part := range strings.SplitSeq(field, ",") {
			if err := checkStep(i, part); err != nil {
				return err
			}
		}
	}
	days := [...]struct{ field, all string }{{fields[dayOfMonth], "1-31"}, {fields[dayOfWeek], "0-6"}}
	for _, day := range days {
		if strings.HasPrefix(day.field, "*") && restrictsBothDays(times.wall) {
			return fmt.Errorf("with %s, a day must match both fields for days in cron, but only one of them in Kubernetes: "+
				`write %s for either, or "0 0 * * sun#1" for a day such as the month's first Sunday`,
				day.field, day.all+day.field[1:])
		}
	}
	return nil
}

// checkStep is CheckNew for a part such as 1/2, whose range has no end.
func checkStep(field int, part string) error {
	const sunday = 1 // the parser's bit
	first, step, _ := strings.Cut(part, "/")
	whole, alone := parsePart(field, part), parsePart(field, first)
	switch {
	case step == "" || whole == nil || strings.Contains(first, "-"):
	case alone == nil:
		return fmt.Errorf("in %s, %s is not a value of its field: write */%s, or begin the step at a value of the field",
			part, first, step)
	case field == dayOfWeek && whole.Dow&^alone.Dow&sunday != 0:
		return fmt.Errorf("the weekday %s includes Sunday in some programs, but not in Kubernetes: "+
			"write %s-6/%s to leave it out, or %[2]s-7/%[3]s to include it", part, first, step)
	}
	return nil
}
