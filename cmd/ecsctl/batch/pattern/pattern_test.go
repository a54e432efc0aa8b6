package pattern

import (
	"cmp"
	"strings"
	"testing"
)

var (
	columns = []string{"id", "price", "HOME", "first name"}
	row     = NewValues("", map[string]string{"id": "7", "price": "{id}", "HOME": "h", "first name": "Ann"})
)

func TestOnlyColumnsAreReplaced(t *testing.T) {
	const same = ""
	for word, want := range map[string]string{
		"{id}/{price}/{first name}": "7/{id}/Ann",
		`{"a":{"id":{id}}}`:         `{"a":{"id":7}}`,
		"${X:-{id}} %{id}%":         "${X:-7} %7%",
		"{{id}} {{x}} {{1}}":        "{id} {x} {1}",
		"${HOME} ${other} {}":       same,
		"{print $1} {print} {id++}": same,
		"{a,b} {1..3} [0-9]{3}":     same,
		"f() { date; } {{.Name}}":   same,
		`%{http_code} \p{L}`:        same,
	} {
		if p, err := ForCells(word, columns, columns); err != nil || p.Fill(row) != cmp.Or(want, word) {
			t.Errorf("%s: got %q, %v", word, p.Fill(row), err)
		}
	}
}

func TestAMistypedColumnListsTheColumns(t *testing.T) {
	for _, word := range []string{"{prize}", "x{last name}", "%{prize}%", "{1}", "{größe}", "{cost (net)}"} {
		if _, err := ForCells(word, columns, columns); err == nil || !strings.Contains(err.Error(), "{id}, {price}, {HOME}, {first name}") {
			t.Errorf("%s: got %v", word, err)
		}
	}
}

// FuzzForCells checks that a word stays as it is if each cell is its own placeholder.
func FuzzForCells(f *testing.F) {
	f.Add("a{b}${c}{}{d{e}}")
	f.Fuzz(func(t *testing.T, word string) {
		v := Values{Line: "{}", Columns: Names(word)}
		for _, name := range Names(word) {
			v.Cells = append(v.Cells, "{"+name+"}")
		}
		if p, err := ForCells(word, Names(word), nil); err != nil || !strings.Contains(word, "{{") && p.Fill(v) != word {
			t.Fatalf("got %q, %v", p.Fill(v), err)
		}
	})
}
