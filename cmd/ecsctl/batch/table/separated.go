package table

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ecs/internal/lazy"
)

// sumsRow matches a row of totals, after its cells were joined with line breaks.
var sumsRow = lazy.Regexp(`^(?i)\s*((grand )?totals?|sum|summe|gesamt):? *\n`)

var isNumber = lazy.Regexp(`^\s*-?\d[\d.,]*\s*$`)

// isUnit matches a cell that is empty, or has a unit in brackets, a currency or a rule.
var isUnit = lazy.Regexp(`^\s*(\(\D+\)|\[[^\d"]+\]|[-+:]*---[-+:]*|[$€£%])?\s*$`)

// belongsToHeader reports whether the first row is a rule or has units.
func belongsToHeader(first, second record) bool {
	onlyUnits := !slices.ContainsFunc(first.cells, func(cell string) bool { return !isUnit().MatchString(cell) })
	return onlyUnits && len(first.cells) > 1 || isBlank(first.cells[0]) && namesNumbers(first, second)
}

// namesNumbers reports whether a row without numbers has text above a number of the second row.
func namesNumbers(first, second record) bool {
	for i := range min(len(first.cells), len(second.cells)) {
		if !isBlank(first.cells[i]) && isNumber().MatchString(second.cells[i]) {
			return !slices.ContainsFunc(first.cells, isNumber().MatchString)
		}
	}
	return false
}

// seemsSeveralRows reports whether the text of one row has several lines that are each as wide as the table. That
// happens if a program writes no quotes around cells, and two cells have a stray one.
func seemsSeveralRows(text, separator string, width int) bool {
	lines := 0
	for line := range strings.Lines(withLF(strings.TrimRight(text, "\r\n"))) {
		if lines++; strings.Count(line, separator) != width-1 {
			return false
		}
	}
	return lines > 1 && width > 1
}

// separated reads the rows below the header of a CSV or TSV file.
type separated struct {
	*Table
	header  record
	indexes []int // of the columns in Found
	// These are the first lines that have fewer cells than the header, as many, and more.
	short, exact, long int
}

// readSeparated reads a CSV or TSV file that is not blank.
func (t *Table) readSeparated(content *window, o Options) error {
	header, err := findHeader(*content, o)
	if err != nil {
		return err
	}
	*content = window{} // it would keep the whole file in memory
	rows := &separated{Table: t, header: header.record}
	if err := rows.findColumns(o.Wanted); err != nil || len(t.Found) == 0 {
		return err
	}
	if header.before > 0 {
		t.note("the header is line %d, and the lines above it are left out", header.line)
	}
	header.body.trims = isAligned(header.cells)
	return rows.readRows(&header.body, o.MaxRows)
}

func (t *separated) findColumns(wanted []string) error {
	names := make([]string, len(t.header.cells))
	for i, cell := range t.header.cells {
		names[i] = strings.TrimSpace(cell)
	}
	for _, name := range wanted {
		switch at := Match(names, name); {
		case len(at) > 1:
			return fmt.Errorf("columns %d and %d in line %d both have the name %q: rename one of them", at[0]+1, at[1]+1, t.header.line, name)
		case len(at) == 1:
			t.Found, t.indexes = append(t.Found, name), append(t.indexes, at[0])
		}
	}
	t.Header, t.Columns = names, slices.DeleteFunc(slices.Clone(names), isBlank)
	return nil
}

func (t *separated) readRows(body *scanner, most int) error {
	var last record
	repeated, joined := 0, 0
	for body.hasMore() {
		r, err := body.next()
		switch {
		case err != nil:
			return err
		case r.filled() == 0:
			continue
		case slices.EqualFunc(r.cells, t.header.cells, func(a, b string) bool { return strings.TrimSpace(a) == strings.TrimSpace(b) }):
			if repeated = cmp.Or(repeated, r.line); len(t.Columns) > 1 { // a single word may well be data
				continue
			}
		case t.rows == 1 && belongsToHeader(last, r):
			t.doubt("line %d looks like units or a rule below the header, but would be an item: remove it", last.line)
		case t.rows == 1 && namesNumbers(last, r):
			t.note("line %d has text where the next row has a number, but is an item like every row", last.line)
		}
		if err := t.addRow(r, most); err != nil {
			return err
		}
		if joined == 0 && seemsSeveralRows(r.text, body.separator, len(t.header.cells)) {
			joined = r.line
		}
		last = r
	}
	if joined > 0 {
		t.doubt("a quote in line %d makes one item of several lines that each look like a row: if it is a part of the text, put its cell in quotes and double it", joined)
	}
	switch {
	case repeated > 0 && len(t.Columns) > 1:
		t.note("the rows that repeat the header are left out, beginning with line %d", repeated)
	case repeated > 0:
		t.doubt("line %d repeats the header, but would be an item: remove it", repeated)
	}
	if t.short > 0 {
		t.note("line %d has fewer cells than the header, but is an item like every row", t.short)
	}
	if sumsRow().MatchString(strings.Join(last.cells, "\n")) {
		t.doubt("line %d looks like a row of totals, but would be an item: remove it", last.line)
	}
	return nil
}

func (t *separated) addRow(r record, most int) error {
	const tooMany = "line %d has more cells than the %d of the header in line %d: put quotes around a cell that has the separator in it, or name the additional column"
	width := len(t.header.cells)
	switch {
	case len(r.cells) == width:
		t.exact = cmp.Or(t.exact, r.line)
	case len(r.cells) < width:
		t.short = cmp.Or(t.short, r.line)
	case !isBlank(strings.Join(r.cells[width:], "")):
		return fmt.Errorf(tooMany, r.line, width, t.header.line)
	default:
		t.long = cmp.Or(t.long, r.line)
	}
	// Some programs end every row with a separator. If only some rows have one more, their cells may have moved.
	if t.long > 0 && t.exact > 0 {
		return fmt.Errorf(tooMany, t.long, width, t.header.line)
	}
	row := Row{r.line, make([]string, len(t.Found)), t.Header, r.cells}
	for i, name := range t.Found {
		if t.indexes[i] >= len(r.cells) {
			return fmt.Errorf("line %d ends before the column %q: add separators for its empty cells, or remove the line", r.line, name)
		}
		row.Cells[i] = r.cells[t.indexes[i]]
	}
	return t.add(row, most)
}
