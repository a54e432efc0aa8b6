// Package table reads CSV, TSV and JSON Lines as spreadsheets and programs save them.
//
// The caller says which columns it looks for. That settles most of what the formats leave open: the
// header is the row that has these names, and the separator is the character between them. If a file
// can still be read in two ways, the error names the flag of ecsctl that decides. Cells are never
// converted, so 007 and 1,50 stay as they are.
package table

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"
)

// Options say what to read from a table.
type Options struct {
	// Wanted are the names of the columns to read. It is no error if the table lacks some.
	Wanted []string
	// Separator stands between the cells. If it is empty, Scan finds it.
	Separator string
	// HeaderLine is the number of the line with the columns' names. If it is 0, Scan finds it.
	HeaderLine int
	// MaxRows is how many rows the table may have.
	MaxRows int
}

// Table describes a file whose rows have been read.
type Table struct {
	Columns []string // all names, as the file spells them; none if the file is empty
	Header  []string // like Columns, but with "" for each column without a name; none for JSON Lines
	Found   []string // those of Options.Wanted that the table has
	Notes   []string // sentences for the user about lines that were left out or look odd
	Doubts  []string // sentences about rows that are probably not meant as items

	rows int
	take func(found []string, row Row) error
}

// Row is a row that is not empty.
type Row struct {
	Line  int      // where it begins, from 1
	Cells []string // one for each name in Table.Found
	// All are the cells of all columns, and Header has their names. A row may have fewer cells, or additional empty ones.
	Header, All []string
}

// Scan reads a table, whose content decides the format. It passes each row to take together with Table.Found, unless
// that is empty. Its memory does not grow with the number of rows. After an error, the rows so far must not be used.
func Scan(file io.Reader, o Options, take func(found []string, row Row) error) (*Table, error) {
	in := bufio.NewReader(file)
	if err := refuseOtherFormats(in); err != nil {
		return nil, err
	}
	d, t := newDecoder(in), &Table{take: take}
	content := window{more: &piece{from: d}}
	var err error
	switch beginning := content.beginning(); {
	case isBlank(beginning):
	case beginsAsJSON().MatchString(beginning) && o.Separator == "" && o.HeaderLine == 0:
		err = t.readJSON(&content, o)
	default:
		err = t.readSeparated(&content, o)
	}
	if err := cmp.Or(d.err, err); err != nil {
		return nil, err
	}
	return t, nil
}

// otherFormats has the beginnings of files that people take for tables.
var otherFormats = []struct{ begins, advice string }{
	{"PK\x03\x04", "it is a workbook (xlsx or ods) or a zip archive: save the sheet as CSV in UTF-8"},
	{"\xd0\xcf\x11\xe0", "it is an Excel workbook (xls): save the sheet as CSV in UTF-8"},
	{"\x1f\x8b", "it is compressed with gzip: send it through zcat to --table -"},
	{"PAR1\x15", "it is a Parquet file: export it as CSV or JSON Lines"},
	{"<?xml", "it is XML: export it as CSV or JSON Lines"},
	{"```", "line 1 is a code fence of Markdown: remove the lines with ```"},
}

func refuseOtherFormats(file *bufio.Reader) error {
	first, err := file.Peek(8)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	for _, format := range otherFormats {
		if bytes.HasPrefix(first, []byte(format.begins)) {
			return errors.New(format.advice)
		}
	}
	if at := bytes.IndexByte(first, 0); at == 0 || at == 1 {
		return errors.New("line 1 has a NUL byte, so the file is probably UTF-16 without a byte-order mark: save it as UTF-8")
	}
	return nil
}

// Match returns the indexes of the columns that a name stands for. Letter case, white space and
// the encoding of accents count only if a column has exactly that name.
func Match(columns []string, name string) (indexes []int) {
	exact, folded := slices.Contains(columns, name), fold(name)
	for i, column := range columns {
		if folded != "" && (column == name || !exact && fold(column) == folded) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

func fold(name string) string {
	return strings.ToLower(norm.NFC.String(strings.Join(strings.Fields(name), " ")))
}

func (t *Table) add(row Row, most int) error {
	if t.rows == most {
		return fmt.Errorf("line %d is one too many, because a batch can have at most %d items: split the table", row.Line, most)
	}
	t.rows++
	return t.take(t.Found, row)
}

func (t *Table) note(format string, args ...any) {
	t.Notes = append(t.Notes, fmt.Sprintf(format, args...))
}

func (t *Table) doubt(format string, args ...any) {
	t.Doubts = append(t.Doubts, fmt.Sprintf(format, args...))
}
