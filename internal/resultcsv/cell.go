package resultcsv

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"ecs/internal/lazy"
	"ecs/internal/text"
)

// longestInExcel is how many characters a cell of Excel can have.
const longestInExcel = 32767

var (
	// signedNumber matches what begins like a formula, but has nothing to evaluate, such as -1.5e3 and -1,50.
	signedNumber = lazy.Regexp(`^ *[-+][.,]?\d[\d.,]*([eE][-+]?\d+)?%? *$`)
	// bare matches the words and numbers that need no quotes. encoding/csv would also leave a;=1+1 without them,
	// which a spreadsheet may split at the semicolon, and 007, which it could then not tell from a number.
	bare = lazy.Regexp(`^([\pL_][\pL\pN_./:-]*|-?(0|[1-9]\d{0,14})(\.\d+)?|)$`)
	// innerFormula matches what begins a formula for a spreadsheet that splits at semicolons or tabs instead of commas, as is usual
	// in many countries. Quotes do not protect a cell then.
	innerFormula = lazy.Regexp(`([;\t\n][ "]*)=`)
)

// line returns cells as a line of CSV.
func (t *Table) line(cells []string) (line []byte) {
	for _, cell := range cells {
		if cell = t.harmless(cell); utf8.RuneCountInString(cell) > longestInExcel {
			t.long++
		}
		// Excel takes a file that begins with ID for another format.
		if !bare().MatchString(cell) || line == nil && strings.HasPrefix(cell, "ID") {
			cell = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
		}
		line = append(append(line, cell...), ',')
	}
	line[len(line)-1] = '\n'
	return line
}

// harmless returns a cell that neither a spreadsheet nor a terminal obeys. It does not change such a cell again.
func (t *Table) harmless(original string) string {
	if t.options.Exact {
		return original
	}
	cell := withoutControls(original)
	if strings.Contains(cell, "=") {
		cell = innerFormula().ReplaceAllString(cell, "$1'=")
	}
	if isFormula(cell) {
		cell = "'" + cell
	}
	if cell != original {
		t.changed++
	}
	return cell
}

// withoutControls escapes the bytes that are not UTF-8, and all control characters except tab, LF and CRLF.
func withoutControls(cell string) string {
	var all strings.Builder
	for part := range strings.SplitAfterSeq(cell, "\r\n") {
		content := strings.TrimSuffix(part, "\r\n")
		all.WriteString(text.Lines(content, escapeControl))
		all.WriteString(part[len(content):])
	}
	return all.String()
}

// escapeControl is a text.Style that keeps the special spaces and joiners, which are a part of the data.
func escapeControl(unprintable string) string {
	if !utf8.ValidString(unprintable) || strings.ContainsFunc(unprintable, unicode.IsControl) {
		return text.Escaped(unprintable)
	}
	return unprintable
}

// isFormula reports whether a spreadsheet might evaluate a cell, perhaps after trimming it.
func isFormula(cell string) bool {
	first, _ := utf8.DecodeRuneInString(strings.TrimLeftFunc(cell, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }))
	return strings.ContainsRune("=+-@＝＋－＠", first) && !signedNumber().MatchString(cell)
}
