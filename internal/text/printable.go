package text

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// A Style returns what is shown for an unprintable character, or for a byte that is not UTF-8.
type Style func(unprintable string) string

// Escaped is the Style that writes escape sequences such as \n and \x1b, so that nothing is lost.
func Escaped(unprintable string) string { return strings.Trim(strconv.QuoteToASCII(unprintable), `"`) }

// AllAs returns the Style that shows everything unprintable as the mark.
func AllAs(mark string) Style { return func(string) string { return mark } }

// ControlsAs returns the Style that shows control characters as the mark, and bytes that are not UTF-8 as "?".
// It keeps the rest, such as the special spaces and joiners that some languages need.
func ControlsAs(mark string) Style {
	return func(unprintable string) string {
		if strings.ContainsFunc(unprintable, unicode.IsControl) {
			return mark
		}
		return strings.ToValidUTF8(unprintable, "?")
	}
}

// Line makes untrusted text safe for one line of a terminal, so that it can't move the cursor or fake another line.
func Line(s string, style Style) string { return printable(s, "", style) }

// Lines is like Line, but keeps line breaks and tabs.
func Lines(s string, style Style) string { return printable(s, "\n\t", style) }

func printable(s, kept string, style Style) string {
	var b strings.Builder
	b.Grow(len(s))
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		shown := s[:size]
		if !utf8.ValidString(shown) || !unicode.IsPrint(r) && !strings.ContainsRune(kept, r) {
			shown = style(shown)
		}
		b.WriteString(shown)
		s = s[size:]
	}
	return b.String()
}
