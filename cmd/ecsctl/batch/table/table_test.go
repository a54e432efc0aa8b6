package table

import (
	"encoding/csv"
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
)

func cellsOf(t *Table) (rows [][]string) {
	for _, row := range t.Rows {
		rows = append(rows, row.Cells)
	}
	return rows
}

func wanting(names ...string) Options { return Options{Wanted: names, MaxRows: 100} }

func TestSpellingsOfOneTable(t *testing.T) {
	want := [][]string{{"007", "1,50"}, {"8", `5" ü`}}
	const body = "007;1,50\n8;5\" ü\n"
	for name, c := range map[string]struct{ file, note string }{
		"commas":             {"id,size\n007,\"1,50\"\n8,\"5\"\" ü\"", ""},
		"decimal commas":     {"id;size\n" + body, ""},
		"commas in names":    {"id;size;a, b, c, d\n007;1,50;1,2,3\n8;5\" ü;1,2,3,4\n", ""},
		"Excel's first line": {"sep=:\r\nid:size\r\n007:1,50\r\n8:5\" ü\r\n", ""},
		"aligned":            {"id , size\n007, \"1,50\"\n8  , 5\" ü\n", ""},
		"case and spaces":    {"ID ;Size\u00a0\n" + body, ""},
		"final separators":   {"id;size\n007;1,50;\n8;5\" ü;\n", ""},
		"unused duplicates":  {";x;id;x;size\n0;;007;;1,50\n1;;8;;5\" ü\n", ""},
		"title":              {"Sizes, in inches, 2024\nid;size\n" + body, "header is line 2"},
		"title with a quote": {"\"Sizes\n\nid;size\n" + body, "header is line 3"},
		"details":            {"id;4711\nby;Ann\n;\nid;size\n" + body, "header is line 4"},
		"joined files":       {"\ufeffid;size\n007;1,50\n\ufeffid;size\n8;5\" ü\n", "beginning with line 3"},
		"short rows":         {"id;size;note\n" + body, "line 2 has fewer cells"},
		"JSON":               {"{\"id\":\"007\",\"size\":\"1,50\"}\n\n{\n \"size\": \"5\\\" \\u00fc\",\n \"id\": 8\n}", ""},
	} {
		got, err := Read([]byte(c.file), wanting("id", "print $1", "size"))
		if err != nil || !reflect.DeepEqual(cellsOf(got), want) {
			t.Errorf("%s: got %+v, %v", name, got, err)
		} else if notes := strings.Join(got.Notes, "\n"); !strings.Contains(notes, c.note) || c.note == "" && notes != "" {
			t.Errorf("%s: got the notes %q, want %q", name, notes, c.note)
		}
	}
}

func TestCellsOfOneColumn(t *testing.T) {
	for file, want := range map[string][]string{
		"a\n1,5\nx;y|z\n\"q,\nr\"\n":    {"1,5", "x;y|z", "q,\nr"},
		"Title\na\n1\na\n":              {"1", "a"},
		"a\t\n1\t\n":                    {"1"},
		"A,a\n1, 2 \n":                  {" 2 "},
		"a\tb\n\"Emma\" by Austen\t1\n": {`"Emma" by Austen`},
		`{"a":1.50}{"a":12345678901234567890}{"a":1E3}{"a":null}{"a":[1, true]}`: {"1.50", "12345678901234567890", "1E3", "", "[1,true]"},
	} {
		if got, err := Read([]byte(file), wanting("a")); err != nil || !slices.Equal(slices.Concat(cellsOf(got)...), want) {
			t.Errorf("%q: got %+v, %v, want %q", file, got, err, want)
		}
	}
}

func TestARowThatSeemsNoDataStaysAndGetsANote(t *testing.T) {
	for file, want := range map[string]string{
		"a\tb\n1\t\"x\n2\t5\"\n3\ty\n": "a quote in line 2 makes one item",
		"a,b\n,kg\nx,1\n":              "line 2 looks like units",
		"a|b\n---|---\nx|y\n":          "line 2 looks like units or a rule",
		"a,b\nx,1\nTotal,1\n":          "line 3 looks like a row of totals",
	} {
		if got, err := Read([]byte(file), wanting("a")); err != nil || len(got.Rows) != 2 || !strings.Contains(strings.Join(got.Notes, "\n"), want) {
			t.Errorf("%q: got %+v, %v, want %q", file, got, err, want)
		}
	}
}

func TestARefusalNamesItsCause(t *testing.T) {
	for file, want := range map[string]string{
		"PK\x03\x04\x14\x00":               "xlsx",
		"a,b\n\xfc,1\n":                    "Windows-1252",
		"a\x00,\x00b\x00":                  "UTF-16 without",
		"a,b\n1,\x00\n":                    "line 2 has a NUL",
		"a,b\n\"x\ny\",1\n1,2,3\n":         "line 4 has more cells",
		"a,b\n1,5,\n2,x\n":                 "line 2 has more cells",
		"b,a\n1\n":                         `line 2 ends before the column "a"`,
		"a,b\n\"1,2\n3,4\n":                "line 2 has a cell that begins with a quote",
		"a,b\n\"1,2\n\"3\",4\n":            "line 2 has a cell that begins with a quote",
		"a,b\n" + `"x \"y\" z",1`:          "escape character",
		"a,b,a\n1,2,3\n":                   "columns 1 and 3",
		"x,y\n1,a\n2,b\n":                  "--header-line",
		"a\n" + strings.Repeat("1\n", 101): "line 102 is one too many",
		"// note\n{\"a\":1}":               "line 1 is not an object",
		`[{"a":1}]`:                        "jq -c",
		"{\"a\":1}\n{\"b\":1}":             "line 2 lacks",
		"{\"a\":1}\n\n{\"a\":1":            "line 3 is not an object",
		`{"a":": NaN","b": -Infinity}`:     "the value -Infinity",
		`{"a":[1, NaN]}`:                   "the value NaN",
		`{"a":"\": NaN",}`:                 "a comma before a closing",
		`{"a":1,"a":2}`:                    "two members",
		`{"a":"\u0000"}`:                   "NUL",
	} {
		if _, err := Read([]byte(file), wanting("a")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", file, err, want)
		}
	}
}

func TestTheNamedFlagSettlesAnAmbiguousFile(t *testing.T) {
	for _, c := range []struct {
		file, flag, separator string
		headerLine            int
	}{
		{"a,b;a\n0,0;1\n", "--separator", ";", 0},
		{"A,,\na,b,c\n1,2,3\n", "--header-line", "", 2},
		{"A, May\na;b\n1;2\n", "--header-line", "", 2},
		{"x,y\na,b\n1,2\n", "--header-line", "", 2},
	} {
		o := wanting("a")
		if _, err := Read([]byte(c.file), o); err == nil || !strings.Contains(err.Error(), c.flag) {
			t.Errorf("%q: got %v, want %s", c.file, err, c.flag)
		}
		o.Separator, o.HeaderLine = c.separator, c.headerLine
		if got, err := Read([]byte(c.file), o); err != nil || !reflect.DeepEqual(cellsOf(got), [][]string{{"1"}}) {
			t.Errorf("%q with %s: got %+v, %v", c.file, c.flag, got, err)
		}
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
		file := asSpreadsheet(r, header, rows)
		if r.IntN(5) == 0 {
			file = asJSON(header, rows)
		}
		file = strings.ReplaceAll(strings.TrimSuffix(file, pick("", "\n")), "\n", pick("\n", "\r\n", "\r"))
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

func TestARowTakesLittleMemory(t *testing.T) {
	const rows, most = 50_000, 150
	file := []byte("a,b\n" + strings.Repeat("1,2\n", rows))
	inUse := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := inUse()
	got, err := Read(file, Options{Wanted: []string{"a", "b"}, MaxRows: rows})
	if err != nil {
		t.Fatal(err)
	}
	if each := (inUse() - before) / rows; each > most {
		t.Errorf("got %d bytes for each row, want at most %d", each, most)
	}
	runtime.KeepAlive(got)
}
