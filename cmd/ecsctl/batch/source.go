package batch

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"ecs/cmd/ecsctl/batch/pattern"
	"ecs/cmd/ecsctl/batch/table"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/terminal"
	"ecs/proto/api"
)

// source is the flags that say where the items come from.
type source struct {
	inputs, tables []string
	null           bool
	doubts         doubts
	placeholder    string
	format         table.Options
	flags          *pflag.FlagSet
	secret         []string // those of format.Wanted that only --secret-env uses
}

func declareSource(flags *pflag.FlagSet) *source {
	s := &source{flags: flags, format: table.Options{MaxRows: api.MaxBatchItems}}
	flags.StringArrayVar(&s.inputs, "input", nil, "`FILE` with a line for each item; several are read in turn; - is stdin, which is the default if it is not a terminal")
	flags.BoolVarP(&s.null, "null", "0", false, "the items of the input end with a NUL byte instead of a line break, as find -print0 writes them")
	flags.StringVar(&s.placeholder, "placeholder", "{}", "`TEXT` in the command that the line replaces; with \"\" the line is always the last argument")
	flags.StringArrayVar(&s.tables, "table", nil, "CSV, TSV or JSON Lines `FILE` with a row for each item, whose cells replace {column}; several are read in turn; - is stdin")
	flags.StringVar(&s.format.Separator, "separator", "", "`CHARACTER` between the cells of --table, or the word tab (default: the comma, semicolon, tab or | that the header has)")
	flags.IntVar(&s.format.HeaderLine, "header-line", 0, "`NUMBER` of the line of --table that has the columns' names (default: the first with the names that you use)")
	flags.BoolVar(&s.doubts.accepted, "as-is", false, "accept rows and braces that look like a mistake, such as a row of totals or {.}, and use them as they are")
	return s
}

// check refuses flags that make no sense, and chooses stdin if no file is named.
func (s *source) check(stdin io.Reader) error {
	given, isTable := s.flags.Changed, len(s.tables) > 0
	if s.format.Separator == "tab" || s.format.Separator == `\t` {
		s.format.Separator = "\t"
	}
	switch {
	case slices.Contains(s.inputs, ""):
		return cli.Usagef("--input is empty: name a file, or - for stdin")
	case slices.Contains(s.tables, ""):
		return cli.Usagef("--table is empty: name a file, or - for stdin")
	case isTable && (given("input") || s.null || given("placeholder")):
		return cli.Usagef("--table can't be used with --input, --null or --placeholder, which are for lines")
	case !isTable && (given("separator") || given("header-line")):
		return cli.Usagef("--separator and --header-line describe a table: name it with --table FILE, or --table - for stdin")
	case given("separator") && (utf8.RuneCountInString(s.format.Separator) != 1 || strings.ContainsAny(s.format.Separator, "\"\r\n")):
		return cli.Usagef("--separator must be the word tab, or one character other than a quote or a line break")
	case given("header-line") && s.format.HeaderLine < 1:
		return cli.Usagef("--header-line counts from 1: if the table has no header, add a line with names for its columns")
	case isTable || given("input"):
		return nil
	case isDevice(stdin):
		return cli.Usagef("the items are missing: write --input FILE or --table FILE before the image, or send their lines through a pipe")
	}
	s.inputs = []string{"-"}
	return nil
}

// isDevice reports whether stdin is a terminal or the null device, which is what cron and CI give a command.
func isDevice(stdin io.Reader) bool {
	file, ok := stdin.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&fs.ModeCharDevice != 0
}

// read reads all files. Of a table it keeps the columns that have one of the shown or secret names, and with
// wholeRows also the others.
func (s *source) read(ctx context.Context, e *cli.Env, shown, secret []string, wholeRows bool) (*input, error) {
	in := &input{isTable: len(s.tables) > 0}
	s.secret = slices.DeleteFunc(secret, func(name string) bool { return slices.Contains(shown, name) })
	s.format.Wanted = slices.Concat(shown, s.secret)
	if wholeRows {
		in.stored = &storedColumns{shown: shown, secret: s.secret}
	}
	for _, name := range slices.Concat(s.inputs, s.tables) {
		if err := s.readFile(ctx, e, name, in); err != nil {
			return nil, err
		}
	}
	return in, nil
}

func (s *source) readFile(ctx context.Context, e *cli.Env, name string, in *input) error {
	flag, add := "--input", s.addLines
	if in.isTable {
		flag, add = "--table", s.addRows
	}
	from, what, within := e.Stdin, "stdin", "the input"
	if name != "-" {
		file, err := os.Open(name)
		if err != nil {
			return fmt.Errorf("%s: %w", flag, err)
		}
		defer file.Close()
		from, what, within = file, name, name
	}
	warnings, err := add(in, within, bufio.NewReaderSize(terminal.Reader(ctx, from), 256<<10))
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	for _, warning := range warnings {
		if len(s.inputs)+len(s.tables) > 1 {
			warning = what + ": " + warning
		}
		e.Say("warning: %s", cli.Printable(warning))
	}
	return nil
}

func (s *source) addLines(in *input, file string, from io.Reader) (warnings []string, err error) {
	var beginning []string
	padded := 0
	var last lastByte
	err = scanLines(io.TeeReader(from, &last), s.null, func(l line) error {
		if len(beginning) < 20 {
			beginning = append(beginning, l.text)
		}
		if padded == 0 && isPadded(l.text) {
			padded = l.number
		}
		return in.add(record{Values: pattern.Values{Line: l.text}, file: file, number: l.number})
	})
	if err != nil {
		return nil, err
	}
	if s.null {
		if len(beginning) == 1 && last == '\n' {
			return nil, s.doubts.refuse("the whole input would be one item, because it has line breaks and no NUL byte: leave out --null")
		}
		return nil, nil
	}
	if padded > 0 {
		warnings = append(warnings, fmt.Sprintf("line %d begins or ends with white space, which stays in the argument, as it does for all lines", padded))
	}
	if len(beginning) == 0 {
		return warnings, nil
	}
	const asTable = "with --table, {column} stands for a cell of each row"
	resembles, sure := table.Resembles(strings.Join(beginning, "\n") + "\n")
	hasExtension := slices.Contains([]string{".csv", ".tsv"}, strings.ToLower(filepath.Ext(file)))
	if sure || resembles && hasExtension || namesAColumn(beginning[0], s.format.Wanted) {
		return warnings, s.doubts.refuse("it looks like a table, but each whole line would be an item, also the first: " + asTable)
	}
	if resembles || hasExtension {
		warnings = append(warnings, "each whole line becomes an item; "+asTable)
	}
	return warnings, nil
}

// lastByte is a writer that keeps only that.
type lastByte byte

// Write implements io.Writer.
func (b *lastByte) Write(p []byte) (int, error) {
	if len(p) > 0 {
		*b = lastByte(p[len(p)-1])
	}
	return len(p), nil
}

// namesAColumn reports whether one of the names stands in a line as it would in a header, or in an object of JSON.
func namesAColumn(line string, names []string) bool {
	cells := strings.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune(",;|\t\"", r) })
	return slices.ContainsFunc(names, func(name string) bool { return pattern.LikeAName(name) && table.Match(cells, name) != nil })
}

func isPadded(value string) bool { return value != strings.TrimSpace(value) }

func (s *source) addRows(in *input, file string, from io.Reader) (warnings []string, err error) {
	const longestLabel = 200
	t, err := table.Scan(from, s.format, func(found []string, row table.Row) (err error) {
		for i, name := range found {
			if warnings == nil && isPadded(row.Cells[i]) {
				warnings = append(warnings, fmt.Sprintf("{%s} in line %d begins or ends with white space, which stays, as it does in all cells", name, row.Line))
			}
		}
		r := record{row: row.Cells, file: file, number: row.Line}
		r.Line = cli.Shorten(strings.Join(strings.Fields(strings.Join(row.Cells[:s.countShown(found)], " ")), " "), longestLabel)
		if in.stored != nil {
			r.stored, err = in.stored.arrange(row.Header, row.All)
		}
		return cmp.Or(err, in.add(r))
	})
	switch {
	case err != nil || len(t.Columns) == 0:
		return nil, err
	case len(t.Found) == 0 && slices.ContainsFunc(s.secret, pattern.LikeAName):
		return nil, errNoHeader
	case in.columns == nil:
		in.columns, in.used, in.shown = t.Columns, t.Found, s.countShown(t.Found)
	case !slices.Equal(t.Found, in.used):
		return nil, fmt.Errorf("every table needs all columns that you use, but this one has %s, and the first one has %s", pattern.List(t.Columns), pattern.List(in.columns))
	}
	if len(t.Doubts) > 0 && !s.doubts.accepted {
		return nil, s.doubts.refuse(t.Doubts[0])
	}
	if in.stored != nil { // a table without rows has columns too
		_, err = in.stored.arrange(t.Header, nil)
	}
	return append(t.Notes, warnings...), err
}

// countShown returns how many of the found columns stand outside of --secret-env.
func (s *source) countShown(found []string) int {
	return len(slices.DeleteFunc(slices.Clone(found), func(name string) bool { return slices.Contains(s.secret, name) }))
}
