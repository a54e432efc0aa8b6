package api

import (
	"fmt"
	"math"
	"strings"
	"time"
)

// ParseDuration accepts the format of time.ParseDuration, and also the unit d, which is always 24 hours.
func ParseDuration(s string) (time.Duration, error) {
	d, err := time.ParseDuration(withoutDays(s))
	if err != nil {
		return 0, fmt.Errorf(`%s is not a duration: write a number with a unit, such as "90s", "5m", "1h30m" or "7d"`, quote(s))
	}
	return d, nil
}

// withoutDays rewrites each number of days in a unit that Go knows. If one is invalid, it returns s.
func withoutDays(s string) string {
	parts := strings.Split(s, "d")
	for i, part := range parts[:len(parts)-1] {
		before := strings.TrimRight(part, "0123456789.")
		hours, err := time.ParseDuration(part[len(before):] + "h")
		if err != nil || hours > math.MaxInt64/24 {
			return s
		}
		parts[i] = fmt.Sprintf("%s%dns", before, 24*hours)
	}
	return strings.Join(parts, "")
}
