package terminal

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
)

func TestTerminalSequencesAreRemoved(t *testing.T) {
	text, err := os.ReadFile("testdata/terminal.json")
	if err != nil {
		t.Fatal(err)
	}
	var cases []struct {
		Name, Out string
		In        []string
	}
	if err := json.Unmarshal(text, &cases); err != nil || len(cases) < 10 {
		t.Fatalf("got %d cases, %v", len(cases), err)
	}
	for _, c := range cases {
		var s Terminal
		got := ""
		for _, piece := range c.In {
			got += Text(s.Write(piece))
		}
		if got != c.Out {
			t.Errorf("%s: got %q, want %q", c.Name, got, c.Out)
		}
		if whole := Plain(strings.Join(c.In, "")); whole != c.Out {
			t.Errorf("%s in one piece: got %q, want %q", c.Name, whole, c.Out)
		}
	}
}

func FuzzPlainSteersNoTerminal(f *testing.F) {
	for _, s := range []string{"a\x1b[1mb", "\x1b]0;x\x07", "\x9b\xff\r\n", "\u202e", "\x1b[38;5;200;48:2::1:2:3mx"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		got := Plain(s)
		for _, c := range got {
			if c < ' ' && c != '\n' && c != '\t' || c >= 0x7f && c < 0xa0 || changesDirection(c) {
				t.Fatalf("%q became %q, which holds %q", s, got, c)
			}
		}
		if strings.Count(got, "\n") < strings.Count(s, "\n")-strings.Count(s, "\r\n") {
			t.Fatalf("%q became %q: lines are missing", s, got)
		}
		if again := Plain(got); again != got {
			t.Fatalf("%q became %q and then %q", s, got, again)
		}
	})
}

func TestColoursBecomeClasses(t *testing.T) {
	for parameters, want := range map[string]string{
		"31": "red", "1;92": "green bold", "31;0": "", "31;": "", "4;3;24": "italic", "30;40": "grey on-grey", "8": "", "31;44;39": "on-blue",
		"38;5;9": "red", "38;5;21;1": "blue bold", "38;5;255": "white", "38;2;255;200;0": "yellow", "48:2::0:200:200": "on-cyan", "38:5:2": "green",
		"58;5;1": "", "38": "", "38;2;1": "", ">4;2": "", "38;5;99999999999999999999": "white",
	} {
		spans := new(Terminal).Write("\x1b[" + parameters + "mtext")
		if len(spans) != 1 || spans[0].Text != "text" || spans[0].Style.Class() != want {
			t.Errorf("%s: got %+v, want the classes %q", parameters, spans, want)
		}
	}
}
