package terminal

import (
	"os"
	"strings"
	"testing"
)

func TestThePromptForASecretTakesAllThatIsPasted(t *testing.T) {
	long := strings.Repeat("x", 6000)
	for keys, want := range map[string]string{
		"a\r": "a\n", "a\rb\r\nc\r": "a\nb\nc\n", long + "\r": long + "\n", "no\x15aä\x7fb\r": "ab\n", "a\x03": "", "\x04": "", "a\x1b[Db\r": "",
	} {
		stdin, keyboard, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		keyboard.WriteString(keys)
		got, err := readKeys(t.Context(), stdin)
		if err == nil {
			got, err = edited(got)
		}
		if got != want || (err != nil) != (want == "") {
			t.Errorf("%.20q: got %.20q, %v", keys, got, err)
		}
		stdin.Close()
		keyboard.Close()
	}
}

func FuzzEditedLeavesNoControlKeys(f *testing.F) {
	f.Add("\x7fa\xc3\b\x15b\r\n")
	f.Fuzz(func(t *testing.T, keys string) {
		if text, _ := edited(keys); strings.ContainsAny(text, "\x00\x03\b\r\x15\x1b\x7f") {
			t.Errorf("got %q", text)
		}
	})
}
