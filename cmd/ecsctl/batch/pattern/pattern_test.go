package pattern

import (
	"strings"
	"testing"

	"ecs/test/cases"
)

var (
	columns = []string{"id", "price", "HOME", "first name"}
	row     = NewValues("", map[string]string{"id": "7", "price": "{id}", "HOME": "h", "first name": "Ann"})
)

func TestSharedCases(t *testing.T) {
	for _, c := range cases.Read[struct{ Word, Want string }](t, "patterns.json") {
		p, err := ForCells(c.Word, columns, columns)
		if c.Want == "" {
			if err == nil || !strings.Contains(err.Error(), "{id}, {price}, {HOME}, {first name}") {
				t.Errorf("%s: got %v, want an error that lists the columns", c.Word, err)
			}
		} else if err != nil || p.Fill(row) != c.Want {
			t.Errorf("%s: got %q, %v, want %q", c.Word, p.Fill(row), err, c.Want)
		}
	}
}

// FuzzForCells checks that a word stays as it is if each cell is its own placeholder.
func FuzzForCells(f *testing.F) {
	f.Add("a{b}${c}{}{d{e}}")
	f.Add("{{b}}{b}")
	f.Fuzz(func(t *testing.T, word string) {
		v := Values{Line: "{}", Columns: Names(word)}
		for _, name := range Names(word) {
			v.Cells = append(v.Cells, "{"+name+"}")
		}
		if p, err := ForCells(word, Names(word), nil); err != nil || !strings.Contains(word, "{{") && p.Fill(v) != word {
			t.Fatalf("got %q, %v", p.Fill(v), err)
		}
		if got := ForSecret(word, Names(word)).Fill(v); got != word {
			t.Fatalf("as a secret: got %q", got)
		}
	})
}
