package strictjson

import (
	"errors"
	"strconv"
	"strings"
)

var errNotWhole = errors.New("must be a whole number")

// maxDigits is the number of digits of the largest int64.
const maxDigits = 19

// ParseCount parses a whole number. JSON has one type for all numbers, and many encoders
// write 100 as 100.0 or 1e2, so these forms count too. The digits are moved instead of
// converted to a float, which would round 1.00000000000000001 to a whole number.
func ParseCount(s string) (int64, error) {
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		return n, nil
	}
	mantissa, exponent, scaled := strings.Cut(strings.ToLower(s), "e")
	mantissa, negative := strings.CutPrefix(mantissa, "-")
	whole, fraction, _ := strings.Cut(mantissa, ".")
	digits, zeros := whole+fraction, -len(fraction)
	if whole == "" || strings.Trim(digits, "0123456789") != "" {
		return 0, errNotWhole
	}
	if scaled {
		n, err := strconv.ParseInt(exponent, 10, 24)
		if err != nil {
			return 0, errNotWhole
		}
		zeros += int(n)
	}
	significant := strings.TrimRight(digits, "0")
	zeros += len(digits) - len(significant)
	switch {
	case significant == "":
		return 0, nil
	case zeros < 0 || zeros > maxDigits:
		return 0, errNotWhole
	case negative:
		significant = "-" + significant
	}
	n, err := strconv.ParseInt(significant+strings.Repeat("0", zeros), 10, 64)
	if err != nil {
		return 0, errNotWhole
	}
	return n, nil
}

func formatCount(n int64) string { return strconv.FormatInt(n, 10) }

// plainText returns the text of a string or number, with a whole number in its usual form.
func (v *Value) plainText() string {
	if v.Kind == Number && strings.ContainsAny(v.Text, ".eE") {
		if n, err := ParseCount(v.Text); err == nil {
			return formatCount(n)
		}
	}
	return v.Text
}
