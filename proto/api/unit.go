package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// Duration is encoded as a Go-style string, "1m30s".
type Duration time.Duration

// String returns the shortest form: "5m", not "5m0s".
func (d Duration) String() string {
	s := time.Duration(d).String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// MarshalJSON returns the string form.
func (d Duration) MarshalJSON() ([]byte, error) { return quoted(d.String()), nil }

// UnmarshalJSON reads the string form.
func (d *Duration) UnmarshalJSON(b []byte) error {
	var s string
	if err := json.Unmarshal(b, &s); err != nil {
		return errors.New(`a duration is a string such as "90s"`)
	}
	return d.UnmarshalText([]byte(s))
}

// UnmarshalText reads the format of ParseDuration.
func (d *Duration) UnmarshalText(text []byte) error {
	parsed, err := ParseDuration(string(text))
	*d = Duration(parsed)
	return err
}

// Size is a number of bytes. It is encoded as a string in the largest unit that divides
// it, "128MiB"; a plain number of bytes is accepted too.
type Size int64

// sizeUnits are the units of sizes, the largest first. Decimal units are accepted but
// never written.
var sizeUnits = [...]struct {
	name  string
	bytes int64
	given bool
}{
	{"TiB", 1 << 40, true}, {"GiB", 1 << 30, true}, {"MiB", 1 << 20, true}, {"KiB", 1 << 10, true},
	{"TB", 1e12, false}, {"GB", 1e9, false}, {"MB", 1e6, false}, {"KB", 1e3, false}, {"B", 1, true},
}

// String returns the size in the largest unit that divides it.
func (s Size) String() string {
	for _, u := range sizeUnits {
		if u.given && s != 0 && int64(s)%u.bytes == 0 {
			return strconv.FormatInt(int64(s)/u.bytes, 10) + u.name
		}
	}
	return strconv.FormatInt(int64(s), 10) + "B"
}

// MarshalJSON returns the string form.
func (s Size) MarshalJSON() ([]byte, error) { return quoted(s.String()), nil }

// UnmarshalJSON reads the string form or a number of bytes.
func (s *Size) UnmarshalJSON(b []byte) error { return unmarshalAmount(s, b, ParseSize) }

// ParseSize reads a number of bytes with or without a unit (KiB, MiB, GiB, TiB, KB, MB,
// GB, TB, B). It accepts negative numbers; the caller checks the limits.
func ParseSize(s string) (int64, error) {
	number, unit := s, int64(1)
	for _, u := range sizeUnits {
		if rest, ok := strings.CutSuffix(s, u.name); ok {
			number, unit = rest, u.bytes
			break
		}
	}
	if n, err := strconv.ParseInt(number, 10, 64); err == nil && !strings.HasPrefix(number, "+") {
		if n > math.MaxInt64/unit || n < math.MinInt64/unit {
			return 0, fmt.Errorf("%s is too large", quote(s))
		}
		return n * unit, nil
	}
	f, ok := plainFloat(number)
	if bytes := f * float64(unit); ok && unit > 1 && math.Abs(bytes) < 1<<62 && bytes == math.Trunc(bytes) {
		return int64(bytes), nil
	}
	return 0, fmt.Errorf(`%s is not a size: write a whole number of bytes or one with a unit, such as "128MiB" or "1GiB"`, quote(s))
}

// CPU is thousandths of a core. It is encoded as a number of cores, 0.25; the string
// "250m" is accepted too.
type CPU int64

// String returns the number of cores.
func (c CPU) String() string { return strconv.FormatFloat(float64(c)/1000, 'f', -1, 64) }

// MarshalJSON returns the number of cores.
func (c CPU) MarshalJSON() ([]byte, error) { return []byte(c.String()), nil }

// UnmarshalJSON reads a number of cores or a string.
func (c *CPU) UnmarshalJSON(b []byte) error { return unmarshalAmount(c, b, ParseCPU) }

// maxMilliCPU is more than any machine has, and small enough that sums do not overflow.
const maxMilliCPU = 1e9

// ParseCPU returns thousandths of a core for "0.25" or "250m". It accepts negative
// numbers; the caller checks the limits.
func ParseCPU(s string) (int64, error) {
	if milli, ok := strings.CutSuffix(s, "m"); ok {
		if n, err := strconv.ParseInt(milli, 10, 64); err == nil && n <= maxMilliCPU && n >= -maxMilliCPU {
			return n, nil
		}
	} else if f, ok := plainFloat(s); ok && math.Abs(f) <= maxMilliCPU/1000 {
		milli := math.Round(f * 1000)
		if math.Abs(f*1000-milli) < 1e-6 {
			return int64(milli), nil
		}
	}
	return 0, fmt.Errorf(`%s is not an amount of CPU: write cores with at most three decimals, such as 0.25, or thousandths, such as "250m"`, quote(s))
}

// quoted returns text as a JSON string. The text must not need escaping. This is faster
// than json.Marshal, and an answer has a dozen of these.
func quoted(text string) []byte {
	b := make([]byte, 0, len(text)+len(`""`))
	return append(append(append(b, '"'), text...), '"')
}

// plainFloat parses a decimal number. It rejects words (NaN, Inf) and hexadecimals, which
// strconv accepts.
func plainFloat(s string) (float64, bool) {
	if s == "" || strings.Trim(s, "0123456789.eE+-") != "" || s[0] == '+' {
		return 0, false
	}
	f, err := strconv.ParseFloat(s, 64)
	return f, err == nil
}

// quote returns a caller's text for a message, shortened and on one line.
func quote(s string) string {
	const most = 40
	if len(s) > most {
		return strconv.QuoteToASCII(s[:most]) + "..."
	}
	return strconv.QuoteToASCII(s)
}

// unmarshalAmount parses a JSON string or number.
func unmarshalAmount[T ~int64](to *T, b []byte, parse func(string) (int64, error)) error {
	text := string(b)
	if len(b) > 0 && b[0] == '"' {
		if err := json.Unmarshal(b, &text); err != nil {
			return err
		}
	}
	n, err := parse(text)
	*to = T(n)
	return err
}

// Rounded returns the size for people, such as "1.4 GiB".
func (s Size) Rounded() string {
	units := []string{"bytes", "KiB", "MiB", "GiB", "TiB"}
	f, unit := float64(s), 0
	for f >= 1024 && unit < len(units)-1 {
		f, unit = f/1024, unit+1
	}
	if unit == 0 {
		return fmt.Sprintf("%d bytes", s)
	}
	return fmt.Sprintf("%.1f %s", f, units[unit])
}
