package cli

import (
	"bytes"
	"testing"
	"unicode"
)

func TestCellsForgeNothing(t *testing.T) {
	for in, want := range map[string]string{
		"plain":            "plain",
		"":                 "-",
		"naïve 日本":         "naïve 日本",
		"\x1b[31mred":      `\x1b[31mred`,
		"two\nrows\tcols":  `two\nrows\tcols`,
		"bell\a nul\x00":   `bell\a nul\x00`,
		"bad utf-8 \xff\n": `bad utf-8 \xff\n`,
		"right\u202eleft":  `right\u202eleft`,
		"c1 \u009b31m":     `c1 \u009b31m`,
	} {
		if got := Cell(in); got != want {
			t.Errorf("%q: got %s, want %s", in, got, want)
		}
	}
}

func FuzzCellIsPrintable(f *testing.F) {
	f.Add("\x1b]0;title\a")
	f.Add("\xff\u202e")
	f.Fuzz(func(t *testing.T, s string) {
		for _, r := range Cell(s) {
			if !unicode.IsPrint(r) {
				t.Fatalf("%q: got %q, which has %U in it", s, Cell(s), r)
			}
		}
	})
}

func TestTableKeepsItsColumns(t *testing.T) {
	tab := NewTable("NAME", "STATE")
	tab.Add("a", "x\ny")
	tab.Add("longer name", "")
	var out bytes.Buffer
	if err := tab.Print(&out); err != nil {
		t.Fatal(err)
	}
	const want = "NAME         STATE\na            x\\ny\nlonger name  -\n"
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", out.String(), want)
	}
}
