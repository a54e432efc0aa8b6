package table

import (
	"fmt"
	"strings"
)

// noSeparator is the separator of a table with one column. No decoded text has it.
const noSeparator = "\x00"

// record is a row with all its cells.
type record struct {
	line  int
	cells []string
	text  string // as the file has it
}

// filled returns how many cells have more than white space.
func (r record) filled() (n int) {
	for _, cell := range r.cells {
		if !isBlank(cell) {
			n++
		}
	}
	return n
}

func isBlank(cell string) bool { return strings.TrimSpace(cell) == "" }

// withLF turns the line breaks CRLF and CR into LF.
func withLF(text string) string {
	return strings.ReplaceAll(strings.ReplaceAll(text, "\r\n", "\n"), "\r", "\n")
}

// scanner splits text into records. A copy continues at the same place.
//
// encoding/csv does not serve here. It either refuses a cell such as 5" disk, or lets a quote that is never
// closed swallow the rest of the file.
type scanner struct {
	window
	line      int // of the beginning of rest
	separator string
	trims     bool // spaces around a cell without quotes only align the columns
}

func (s *scanner) skipLine() {
	if end := strings.IndexAny(s.rest, "\r\n"); end < 0 {
		s.rest = ""
	} else {
		s.rest = strings.TrimPrefix(strings.TrimPrefix(s.rest[end:], "\r"), "\n")
	}
	s.line++
}

func (s *scanner) next() (record, error) {
	r := record{line: s.line, text: s.rest}
	for more := true; more; s.rest, more = strings.CutPrefix(s.rest, s.separator) {
		cell, err := s.cell(&r)
		if err != nil {
			return r, err
		}
		r.cells = append(r.cells, cell)
	}
	s.skipLine()
	r.text = r.text[:len(r.text)-len(s.rest)]
	return r, nil
}

// cell reads up to the next separator or end of a line that is not in quotes. If that takes more of the file, it
// adds this to the text of the record.
func (s *scanner) cell(of *record) (string, error) {
	plain := s.rest[:s.endOfCell(s.rest)]
	if strings.HasPrefix(strings.TrimLeft(plain, " "), `"`) {
		_, quoted, _ := strings.Cut(s.rest, `"`)
		inside, after, closed := cutAtClosingQuote(quoted)
		if had := len(s.rest); !closed && s.extend() {
			of.text += s.rest[had:]
			return s.cell(of)
		}
		if end := s.endOfCell(after); closed && isBlank(after[:end]) {
			s.rest, s.line = after[end:], s.line+strings.Count(withLF(inside), "\n")
			return strings.ReplaceAll(inside, `""`, `"`), nil
		}
		if strings.HasSuffix(inside, `\`) {
			return "", fmt.Errorf(`line %d writes a quote inside a cell as \", but CSV doubles it: export the table with " as the escape character, or as JSON Lines`, s.line)
		}
		// In a cell such as "Emma" by Austen, the quotes can only be a part of the text.
		if !closed || s.endOfCell(inside) < len(inside) {
			return "", fmt.Errorf("line %d has a cell that begins with a quote but does not end with one: put the whole cell in quotes, and double each quote inside it", s.line)
		}
	}
	if s.rest = s.rest[len(plain):]; s.trims {
		return strings.Trim(plain, " "), nil
	}
	return plain, nil
}

func (s *scanner) endOfCell(text string) int {
	for i := range len(text) {
		if text[i] == '\n' || text[i] == '\r' || text[i] == s.separator[0] && strings.HasPrefix(text[i:], s.separator) {
			return i
		}
	}
	return len(text)
}

// cutAtClosingQuote cuts text around its first quote that is not doubled.
func cutAtClosingQuote(text string) (inside, after string, found bool) {
	for i := 0; i < len(text); i++ {
		if strings.HasPrefix(text[i:], `""`) {
			i++
		} else if text[i] == '"' {
			return text[:i], text[i+1:], true
		}
	}
	return "", "", false
}
