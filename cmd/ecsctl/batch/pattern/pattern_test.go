package pattern

import (
	"strings"
	"testing"
)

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
		if stray := Stray(word, nil, []string{"bc"}); !strings.Contains(word, stray) {
			t.Fatalf("got the stray braces %q", stray)
		}
		if got := ForSecret(word, Names(word)).Fill(v); got != word {
			t.Fatalf("as a secret: got %q", got)
		}
	})
}
