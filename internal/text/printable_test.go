package text

import (
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

const mixed = "ü\ufffd\"\x1b\xff\u00a0\n\t"

func TestStyles(t *testing.T) {
	for _, c := range []struct {
		style       Style
		line, lines string
	}{
		{Escaped, `\x1b\xff\u00a0\n\t`, `\x1b\xff\u00a0` + "\n\t"},
		{AllAs("_"), "_____", "___\n\t"},
		{ControlsAs("_"), "_?\u00a0__", "_?\u00a0\n\t"},
	} {
		const kept = "ü\ufffd\""
		if line, lines := Line(mixed, c.style), Lines(mixed, c.style); line != kept+c.line || lines != kept+c.lines {
			t.Errorf("got %q and %q, want %q and %q", line, lines, kept+c.line, kept+c.lines)
		}
	}
}

// FuzzLine checks that every style gives UTF-8 without control characters, which a second pass leaves alone.
func FuzzLine(f *testing.F) {
	f.Add(mixed)
	f.Add("\xc2\x00\x9b")
	f.Fuzz(func(t *testing.T, s string) {
		for _, style := range []Style{Escaped, AllAs(""), ControlsAs("")} {
			if got := Line(s, style); !utf8.ValidString(got) || strings.ContainsFunc(got, unicode.IsControl) || Line(got, style) != got {
				t.Errorf("%q: got %q", s, got)
			}
		}
	})
}
