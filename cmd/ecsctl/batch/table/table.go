// Package table reads CSV, TSV and JSON Lines as spreadsheets and programs save them.
//
// The caller says which columns it looks for. That settles most of what the formats leave open: the
// header is the row that has these names, and the separator is the character between them. If a file
// can still be read in two ways, the error names the flag of ecsctl that decides. Cells are never
// converted, so 007 and 1,50 stay as they are.
package table

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"ecs/internal/text/textfile"
)

// Options say what to read from a table.
type Options struct {
	// Wanted are the names of the columns to read. It is no error if the table lacks some.
	Wanted []string
	// Separator stands between the cells. If it is empty, Read finds it.
	Separator string
	// HeaderLine is the number of the line with the columns' names. If it is 0, Read finds it.
	HeaderLine int
	// MaxRows is how many rows the table may have.
	MaxRows int
}

// Table is the wanted columns of a file.
type Table struct {
	Columns []string // all names, as the file spells them; none if the file is empty
	Found   []string // those of Options.Wanted that the table has
	Rows    []Row    // none if Found is empty
	Notes   []string // sentences for the user about lines that were left out or look wrong
}

// Row is a row that is not empty.
type Row struct {
	Line  int      // where it begins, from 1
	Cells []string // one for each name in Table.Found
}

// Read reads a table. Its content decides the format.
func Read(file []byte, o Options) (*Table, error) {
	content, err := decode(file)
	switch {
	case err != nil:
		return nil, err
	case beginsAsJSON().MatchString(content) && o.Separator == "" && o.HeaderLine == 0:
		return readJSON(withLF(content), o)
	}
	return readSeparated(content, o)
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

// decode returns the text of a file. Its line breaks stay as they are, because they may be a part of a cell.
func decode(file []byte) (string, error) {
	for _, format := range otherFormats {
		if bytes.HasPrefix(file, []byte(format.begins)) {
			return "", errors.New(format.advice)
		}
	}
	if at := bytes.IndexByte(file, 0); at == 0 || at == 1 {
		return "", errors.New("line 1 has a NUL byte, so the file is probably UTF-16 without a byte-order mark: save it as UTF-8")
	}
	decoded, err := textfile.Decode(file)
	if err != nil {
		return "", err
	}
	content := string(decoded)
	if before, _, found := strings.Cut(content, "\x00"); found {
		return "", fmt.Errorf("line %d has a NUL byte, which a cell can't have: remove it, or save the file as UTF-8", 1+strings.Count(withLF(before), "\n"))
	}
	// Files that were joined with cat have a byte-order mark in a later line.
	return strings.ReplaceAll(strings.ReplaceAll(strings.TrimLeft(content, "\ufeff"), "\n\ufeff", "\n"), "\r\ufeff", "\r"), nil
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
	if len(t.Rows) == most {
		return fmt.Errorf("line %d is one too many, because a batch can have at most %d items: split the table", row.Line, most)
	}
	t.Rows = append(t.Rows, row)
	return nil
}

func (t *Table) note(format string, args ...any) {
	t.Notes = append(t.Notes, fmt.Sprintf(format, args...))
}
