// Package terminal turns what a program wrote for a terminal into text that is safe to show.
//
// It keeps colours, removes all other control sequences, and makes characters visible that would hide
// or reorder other text. A sequence without an end hides at most the rest of its line.
package terminal

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// Span is text in one style.
type Span struct {
	Text  string
	Style Style
}

// Terminal reads one stream. Its zero value is ready for use.
type Terminal struct {
	state      state
	returned   bool   // the previous character was a carriage return
	parameters []byte // of the current sequence
	style      Style
}

// maxParameters is how many bytes of a sequence's parameters are read.
const maxParameters = 128

type state int

const (
	inText state = iota
	inEscape
	inSequence // CSI: parameters until a letter
	inString   // OSC and the like: until BEL or ST
)

const escape = 0x1b

// Plain returns a whole text without its styles.
func Plain(s string) string {
	if !strings.ContainsFunc(s, needsEscape) {
		return s
	}
	return Text(new(Terminal).Write(s))
}

// Text joins the texts of spans.
func Text(spans []Span) string {
	var b strings.Builder
	for _, s := range spans {
		b.WriteString(s.Text)
	}
	return b.String()
}

// Write returns what to show of the next piece of the stream. A piece may end within a sequence, but
// not within a character.
func (t *Terminal) Write(s string) (spans []Span) {
	var b strings.Builder
	style := t.style
	flush := func() {
		if b.Len() > 0 {
			spans = append(spans, Span{b.String(), style})
		}
		b.Reset()
		style = t.style
	}
	for _, c := range strings.ToValidUTF8(s, string(utf8.RuneError)) {
		if t.take(c, &b); t.style != style {
			flush()
		}
	}
	flush()
	return spans
}

func (t *Terminal) take(c rune, b *strings.Builder) {
	after := t.returned
	t.returned = false
	switch t.state {
	case inEscape:
		t.state = inText
		switch {
		case c == '[':
			t.state = inSequence
			return
		case strings.ContainsRune("]PX^_", c):
			t.state = inString
			return
		case c >= ' ' && c <= '/': // the sequence continues
			t.state = inEscape
			return
		case c >= '0' && c <= '~':
			return
		}
	case inSequence:
		if t.continueSequence(c) {
			return
		}
	case inString:
		switch {
		case c == '\a' || c == 0x9c:
			t.state = inText
			return
		case c == escape: // the beginning of ESC \, which ends the string
			t.state = inEscape
			return
		case c != '\n' && c != '\r':
			return
		}
		t.state = inText
	}
	t.show(c, after, b)
}

// continueSequence reports whether a character belongs to the current CSI sequence.
func (t *Terminal) continueSequence(c rune) bool {
	if c >= ' ' && c <= '?' {
		if len(t.parameters) < maxParameters {
			t.parameters = append(t.parameters, byte(c))
		}
		return true
	}
	if c == 'm' {
		t.style.apply(string(t.parameters))
	}
	t.state, t.parameters = inText, t.parameters[:0]
	return c >= '@' && c <= '~'
}

// show writes a character that is not part of a sequence, or begins a sequence.
func (t *Terminal) show(c rune, returned bool, b *strings.Builder) {
	switch {
	case c == escape:
		t.state = inEscape
	case c == 0x9b:
		t.state = inSequence
	case c == 0x90 || c == 0x98 || c >= 0x9d && c <= 0x9f:
		t.state = inString
	case c == '\r': // a terminal would overwrite the line; here it becomes a new one
		t.returned = true
		b.WriteByte('\n')
	case c == '\n' && returned:
	case c == '\n' || c == '\t':
		b.WriteRune(c)
	case c < ' ':
		b.WriteRune(0x2400 + c) // the symbol for the control character
	case c == 0x7f:
		b.WriteRune(0x2421)
	case c >= 0x80 && c < 0xa0:
		b.WriteRune(utf8.RuneError)
	case changesDirection(c):
		fmt.Fprintf(b, "<U+%04X>", c)
	default:
		b.WriteRune(c)
	}
}

// changesDirection reports whether a character changes the direction of the text around
// it.
func changesDirection(c rune) bool {
	return c == 0x61c || c == 0x200e || c == 0x200f || c >= 0x202a && c <= 0x202e || c >= 0x2066 && c <= 0x2069
}

func needsEscape(c rune) bool {
	return c < ' ' && c != '\n' && c != '\t' || c >= 0x7f && c < 0xa0 || c == utf8.RuneError || changesDirection(c)
}
