package resultcsv

import (
	"bytes"
	"encoding/csv"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"ecs/proto/api"
)

func TestCellsAreSafeAndNumbersStay(t *testing.T) {
	for cell, want := range map[string]string{
		"-1.5": "-1.5", "-1e-3": `"-1e-3"`, "-1,50": `"-1,50"`, "007": `"007"`, "Köln": "Köln", "ID": `"ID"`, "1\u00a0€": "\"1\u00a0€\"",
		"=1+1": `"'=1+1"`, "-1+1": `"'-1+1"`, "+A1": `"'+A1"`, "@x": `"'@x"`, " \t\n=1": "\" \t\n'=1\"", "a;=1": `"a;'=1"`,
		"a\t=1\r\n =2": "\"a\t'=1\r\n '=2\"", `=1;"=2`: `"'=1;""'=2"`, "a;b=1\n- c": "\"a;b=1\n- c\"",
		"\x00=1": `"\x00=1"`, "\x1b[2J\u009b\xe9": `"\x1b[2J\u009b\xe9"`, "a\rb\r\n\"": "\"a\\rb\r\n\"\"\"",
	} {
		if got := string(new(Table).line([]string{cell})); got != want+"\n" {
			t.Errorf("%q: got %q, want %q", cell, got, want)
		}
	}
}

func TestDamagedOutputIsLeftOut(t *testing.T) {
	r := &api.BatchResult{Name: "a", Outcome: api.OutcomeExited, Stdout: &api.Stream{Bytes: 2, Kept: 2, SHA256: "00"}}
	if row, missing := New(new(api.Batch), r, Options{}).Row(r, []byte("12"), nil); string(row) != "a,output_missing,,\n" ||
		missing == nil {
		t.Errorf("got %q, %q", row, missing)
	}
}

func TestNumbersThatJSONLacksAreNamed(t *testing.T) {
	for stdout, want := range map[string]string{
		`{"price": NaN}`: "has NaN", ` {"a": [-Infinity]}`: "has Infinity",
		`{"a": "NaN"} done`: "on stderr", "NaN": "on stderr", "{": "on stderr", "": "on stderr",
	} {
		size := int64(len(stdout))
		r := &api.BatchResult{Outcome: api.OutcomeExited, ExitCode: new(0), Stdout: &api.Stream{Bytes: size, Kept: size}}
		_, missing := New(new(api.Batch), r, Options{Fields: []string{"price"}}).Row(r, []byte(stdout), nil)
		if len(missing) != 1 || !strings.Contains(missing[0], want) {
			t.Errorf("%q: got %q, want %q", stdout, missing, want)
		}
	}
}

func TestAReasonHasTheEndOfStderr(t *testing.T) {
	for want, r := range map[string]*api.BatchResult{
		"b\nc\nKeyError":           {},
		"too slow\nb\nc\nKeyError": {Reason: "too slow"},
		"the real end":             {Stderr: &api.Stream{Tail: "the real end\n"}},
		"":                         {Outcome: api.OutcomeExited, ExitCode: new(0)},
	} {
		if got := reasonOf(r, []byte("a\nb\r\n\nc\nKeyError\n"), nil); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// checkTable uses the words as columns, cells, fields and stdout.
func checkTable(t *testing.T, words []string) {
	table, size := New(&api.Batch{Columns: words}, nil, Options{Fields: words}), int64(len(words[0]))
	row, _ := table.Row(&api.BatchResult{Row: words, Stdout: &api.Stream{Bytes: size, Kept: size}}, []byte(words[0]), nil)
	file := append(table.Header(), row...)
	got, err := csv.NewReader(bytes.NewReader(file)).ReadAll()
	if err != nil || len(got) != 2 || len(got[0]) != 2*len(words)+3 || !utf8.Valid(file) || bytes.ContainsAny(file, "\x00\x1b") {
		t.Fatalf("%q: got %q, %v", words, file, err)
	}
	for _, cell := range slices.Concat(got...) {
		if strings.IndexAny(strings.TrimSpace(cell), "=@") == 0 {
			t.Fatalf("%q: got the cell %q", words, cell)
		}
	}
	if slices.Index(got[0], "outcome") != len(words) || slices.Contains(got[0], "") || len(slices.Compact(slices.Sorted(slices.Values(got[0])))) != len(got[0]) {
		t.Fatalf("%q: got the header %q", words, got[0])
	}
}

func TestRandomTablesAreWellFormed(t *testing.T) {
	parts := []string{"", "", "a", "_2", "outcome", "input_", "stdout_", "column_1", "=", "'", `"`, ",", "\n", "\r", "\x1b", `\x1b`, "\xff", `{"a":"=1"}`}
	for seed := range uint64(3000) {
		r := rand.New(rand.NewPCG(seed, 0))
		words := make([]string, 1+r.IntN(8))
		for i := range words {
			words[i] = parts[r.IntN(len(parts))] + parts[r.IntN(len(parts))]
		}
		checkTable(t, words)
	}
}

func FuzzTable(f *testing.F) {
	f.Add(`{"a":"=1","b":[null]}|a|b||a`)
	f.Fuzz(func(t *testing.T, words string) { checkTable(t, strings.Split(words, "|")) })
}
