package table

import (
	"encoding/csv"
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"

	"ecs/test/cases"
)

func cellsOf(t *whole) (rows [][]string) {
	for _, row := range t.Rows {
		rows = append(rows, row.Cells)
	}
	return rows
}

func wanting(names ...string) Options { return Options{Wanted: names, MaxRows: 100} }

func TestSharedCases(t *testing.T) {
	type example struct {
		File, Separator, Note, Error string
		Latin1, Doubted              bool
		HeaderLine                   int `json:"header_line"`
		Columns                      []string
		Rows                         [][]string
		Lines                        []int
	}
	for _, c := range cases.Read[example](t, "tables.json") {
		if c.Latin1 {
			c.File, _ = charmap.ISO8859_1.NewEncoder().String(c.File)
		}
		if c.Columns == nil {
			c.Columns = []string{"a"}
		}
		o := wanting(slices.Insert(c.Columns, 1, "print $1")...) // commands also have braces that mean no column
		o.Separator, o.HeaderLine = c.Separator, c.HeaderLine
		switch got, err := Read([]byte(c.File), o); {
		case c.Error != "":
			if err == nil || !regexp.MustCompile(c.Error).MatchString(err.Error()) {
				t.Errorf("%q: got %+v, %v, want the error %q", c.File, got, err, c.Error)
			}
		case err != nil || !slices.EqualFunc(cellsOf(got), c.Rows, slices.Equal):
			t.Errorf("%q: got %+v, %v, want %q", c.File, got, err, c.Rows)
		case c.Lines != nil && !slices.EqualFunc(got.Rows, c.Lines, func(r Row, line int) bool { return r.Line == line }):
			t.Errorf("%q: got %+v, want the lines %d", c.File, got.Rows, c.Lines)
		case !regexp.MustCompile(c.Note).MatchString(strings.Join(append(got.Notes, got.Doubts...), "\n")), c.Doubted != (got.Doubts != nil):
			t.Errorf("%q: got the notes %q and the doubts %q, want %+v", c.File, got.Notes, got.Doubts, c)
		}
	}
}

func TestTooManyRowsAreRefused(t *testing.T) {
	_, err := Read([]byte("a\n"+strings.Repeat("1\n", 101)), wanting("a"))
	if err == nil || !strings.Contains(err.Error(), "line 102 is one too many") {
		t.Errorf("got %v", err)
	}
}

func TestColumnsAreListedIfNoneIsWanted(t *testing.T) {
	for _, file := range []string{"a,b", "Title;\n;\na;b\n1,5;2,5\n3,5;4,5\n", "Title\na\tb\n1\t2\n", `{"a":1}{"b":2}`} {
		if got, err := Read([]byte(file), wanting("typo")); err != nil || !slices.Equal(got.Columns, []string{"a", "b"}) {
			t.Errorf("%q: got %+v, %v", file, got, err)
		}
	}
}

// TestWhatIsWrittenIsRead writes random tables with the standard library, in a random one of the usual forms.
func TestWhatIsWrittenIsRead(t *testing.T) {
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 0))
		pick := func(from ...string) string { return from[r.IntN(len(from))] }
		header := []string{"id", "Straße", "net, in €", "two\nlines"}[:1+r.IntN(4)]
		rows := make([][]string, 1+r.IntN(6))
		for i := range rows {
			rows[i] = make([]string, len(header))
			for range r.IntN(10) {
				rows[i][r.IntN(len(header))] += pick(",", ";", "\t", "|", `"`, "\n", " ", "0", "語", `\`, "{}")
			}
			rows[i][r.IntN(len(header))] += "x"
		}
		file, lineEnd := asSpreadsheet(r, header, rows), pick("\n", "\r\n", "\r")
		for _, row := range rows {
			for i := range row {
				row[i] = strings.ReplaceAll(row[i], "\n", lineEnd)
			}
		}
		if r.IntN(5) == 0 {
			file = asJSON(header, rows)
		}
		file = strings.ReplaceAll(strings.TrimSuffix(file, pick("", "\n")), "\n", lineEnd)
		if r.IntN(3) == 0 {
			file, _ = unicode.UTF16(r.IntN(2) == 0, unicode.UseBOM).NewEncoder().String(file)
		} else {
			file = pick("", "\ufeff") + file
		}
		first := r.IntN(len(header))
		for i := range rows {
			rows[i] = rows[i][first:]
		}
		if got, err := Read([]byte(file), wanting(header[first:]...)); err != nil || !reflect.DeepEqual(cellsOf(got), rows) {
			t.Fatalf("seed %d: %q: got %+v, %v, want %q", seed, file, got, err, rows)
		}
	}
}

func asSpreadsheet(r *rand.Rand, header []string, rows [][]string) string {
	var file strings.Builder
	w := csv.NewWriter(&file)
	w.Comma = rune(",;\t|"[r.IntN(4)])
	left, right := make([]string, r.IntN(2)), make([]string, r.IntN(2))
	if r.IntN(2) == 0 {
		w.Write(append([]string{"Report; May, 2024"}, make([]string, r.IntN(len(header)))...))
	}
	for _, row := range append([][]string{header}, rows...) {
		if r.IntN(4) == 0 {
			w.Write(make([]string, r.IntN(len(header)+1)))
		}
		w.Write(slices.Concat(left, row, right))
	}
	w.Flush()
	return file.String()
}

func asJSON(header []string, rows [][]string) string {
	var file strings.Builder
	for _, row := range rows {
		object := make(map[string]string)
		for i, name := range header {
			object[name] = row[i]
		}
		json.NewEncoder(&file).Encode(object)
	}
	return file.String()
}

// FuzzRead checks that every row has all columns, and that each cell can be an argument.
func FuzzRead(f *testing.F) {
	for _, seed := range []string{"a,b\n1,\"2\n\"\"\"\n", "sep=§\nT\n\na§b\r1§2", "\xff\xfea\x00\n\x001\x00", `{"a":1,"b":[{}]}`, "a| b\n\"x\" y|"} {
		f.Add([]byte(seed), uint8(0))
	}
	f.Fuzz(func(t *testing.T, file []byte, headerLine uint8) {
		Resembles(string(file))
		got, err := Read(file, Options{Wanted: []string{"a", "b"}, HeaderLine: int(headerLine % 4), MaxRows: 100})
		if err != nil {
			return
		}
		last := 1
		for _, row := range got.Rows {
			cells := strings.Join(row.Cells, " ")
			if row.Line < last || len(row.Cells) != len(got.Found) || !utf8.ValidString(cells) || strings.Contains(cells, "\x00") {
				t.Fatalf("after line %d comes %+v, with the columns %q", last, row, got.Found)
			}
			last = row.Line
		}
	})
}

func TestAnObjectThatIsCutOffIsExplained(t *testing.T) {
	_, err := Read([]byte("{\"a\":1}\n{\"a\":2\n"), wanting("a"))
	if err == nil || !strings.Contains(err.Error(), "its closing brace is missing") {
		t.Errorf("got %v, want an error that names the missing brace", err)
	}
}
