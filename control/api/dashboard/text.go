package dashboard

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"al.essio.dev/pkg/shellescape"

	"ecs/control/api/dashboard/terminal"
	"ecs/proto/api"
)

// size formats a number of bytes.
func size(n int64) string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB"}
	f, i := float64(n), 0
	for f >= 1024 && i < len(units)-1 {
		f, i = f/1024, i+1
	}
	if f == math.Trunc(f) || f >= 100 {
		return fmt.Sprintf("%.0f %s", f, units[i])
	}
	return fmt.Sprintf("%.1f %s", f, units[i])
}

// moment formats a time in UTC, to the second.
func moment(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format("2006-01-02 15:04:05")
}

// milliseconds formats the duration of a step. It is more exact than duration for short steps.
func milliseconds(f float64) string {
	if f >= 10_000 {
		return durationMS(f)
	}
	return group(strconv.FormatFloat(f, 'f', 1, 64)) + " ms"
}

func count(n int) string { return group(strconv.Itoa(n)) }

// group puts commas between thousands.
func group(s string) string {
	whole, rest, point := strings.Cut(s, ".")
	for i := len(whole) - 3; i > 0; i -= 3 {
		whole = whole[:i] + "," + whole[i:]
	}
	if point {
		return whole + "." + rest
	}
	return whole
}

// short shortens an ID to its end, because IDs created within the same hour begin alike.
func short(id string) string {
	const keep = 8
	if len(id) <= keep+1 {
		return id
	}
	return "…" + id[len(id)-keep:]
}

// shell formats a command line as it would be typed in a shell.
func shell(args []string) string {
	quoted := make([]string, len(args))
	for i, a := range args {
		quoted[i] = terminal.Plain(shellescape.Quote(a))
	}
	return strings.Join(quoted, " ")
}

// specJSON formats a spec as the API has it.
func specJSON(s api.Spec) (string, error) {
	var spec strings.Builder
	enc := json.NewEncoder(&spec)
	enc.SetEscapeHTML(false) // the template does that
	enc.SetIndent("", "  ")
	err := enc.Encode(s)
	return terminal.Plain(spec.String()), err
}

// cores formats thousandths of a core as cores.
func cores(milli api.CPU) string {
	if milli >= 10_000 {
		return count(int(milli+500) / 1000)
	}
	return strconv.FormatFloat(float64((milli+5)/10)/100, 'f', -1, 64)
}

// clock formats a time of day in UTC, to the millisecond. It adds the date if that differs from the date of since.
func clock(since, t time.Time) string {
	if t.IsZero() {
		return ""
	}
	if t.UTC().Format(time.DateOnly) != since.UTC().Format(time.DateOnly) {
		return t.UTC().Format("2006-01-02 15:04:05.000")
	}
	return t.UTC().Format("15:04:05.000")
}

// duration formats a duration with two or three significant digits.
func duration(d time.Duration) string {
	pair := func(large time.Duration, a string, small time.Duration, b string) string {
		return strings.TrimSuffix(fmt.Sprintf("%d %s %d %s", d/large, a, d%large/small, b), " 0 "+b)
	}
	switch {
	case d < time.Second:
		return fmt.Sprintf("%d ms", max(0, d.Milliseconds()))
	case d < 10*time.Second:
		return strings.TrimSuffix(fmt.Sprintf("%.1f", d.Seconds()), ".0") + " s"
	case d < time.Minute:
		return fmt.Sprintf("%d s", d/time.Second)
	case d < time.Hour:
		return pair(time.Minute, "min", time.Second, "s")
	case d < 48*time.Hour:
		return pair(time.Hour, "h", time.Minute, "min")
	}
	return fmt.Sprintf("%d days", d/(24*time.Hour))
}

func durationMS(ms float64) string { return duration(time.Duration(ms * float64(time.Millisecond))) }

// ago says roughly how long ago a time was.
func ago(t time.Time) string {
	switch d := time.Since(t); {
	case d < 2*time.Second:
		return "just now"
	case d < time.Minute:
		return duration(d.Truncate(time.Second)) + " ago"
	default:
		return duration(d.Truncate(time.Minute)) + " ago"
	}
}

// plural returns a number with its noun, whose plural must end in s.
func plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return count(n) + " " + noun + "s"
}

// sentence makes a sentence of a message of the API.
func sentence(message string) string {
	message = strings.TrimSuffix(terminal.Plain(message), ".")
	if message == "" {
		return ""
	}
	first, n := utf8.DecodeRuneInString(message)
	return string(unicode.ToUpper(first)) + message[n:] + "."
}

// brief shortens a text for a row of a list.
func brief(s string) string {
	const most = 240 // bytes
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most], "") + "…"
}

// percent returns a part of a whole, from 0 to 100.
func percent[T ~int | ~int64](part, whole T) float64 {
	if whole <= 0 {
		return 0
	}
	return min(100, math.Round(1000*float64(part)/float64(whole))/10)
}
