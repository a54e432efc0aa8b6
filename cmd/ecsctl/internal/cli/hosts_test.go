package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestAFileOfHostsIsReadAsEditorsSaveIt(t *testing.T) {
	name := filepath.Join(t.TempDir(), "my hosts, #1")
	for content, want := range map[string]string{
		"\ufeff# x, y\r\n\r\na # z\r\n\ufeffb#": "[a b c]",
		"# caf\xe9\r\"a\",\r\tb":                "[a b c]",
		"\xff\xfe#\x00\x0a\x4e\n\x00a\x00":      "[a c]",
		"\xfe\xff\x00a":                         "[a c]",
		"# none":                                "[c]",
		"a\x00":                                 "save it as UTF-8",
		strings.Repeat("#", maxHostsFile+1):     "more than 4 MiB",
	} {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(ReadHosts("@"+name, "c")); !strings.Contains(got, want) {
			t.Errorf("%.50q: got %s, want %s", content, got, want)
		}
	}
	for value, want := range map[string]string{"\xff\xfea": "@hosts.txt", "@missing.txt": "missing.txt"} {
		if _, err := ReadHosts(value); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want an error with %s", value, err, want)
		}
	}
}

// FuzzSplitHosts checks that a comment neither adds an entry nor hides one.
func FuzzSplitHosts(f *testing.F) {
	f.Add("\ufeffa.test, b.test # c\r\nd", "e.test, f")
	f.Fuzz(func(t *testing.T, list, comment string) {
		got, want := splitHosts(list+"#"+comment+"\n"+list), slices.Repeat(splitHosts(list), 2)
		if !strings.ContainsAny(comment, "\r\n") && !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func FuzzAListOfHostsCanBeGivenAgain(f *testing.F) {
	for _, seed := range []string{"", "A.test., b.test:22\n*.c.test", "*,!192.0.2.0/24", "https://a.test/?a=b"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		first, _ := AllowedHosts([]string{" " + value}, "") // with the space, it names no file
		if again, err := AllowedHosts([]string{strings.Join(first, ", ")}, ""); err != nil || !slices.Equal(again, first) {
			t.Errorf("got %q, %v; want %q", again, err, first)
		}
	})
}
