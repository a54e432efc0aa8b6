package batch

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"

	"ecs/internal/task"
	"ecs/proto/api"
)

func inUTF16(order unicode.Endianness, mark unicode.BOMPolicy, text string) string {
	encoded, _ := unicode.UTF16(order, mark).NewEncoder().String(text)
	return encoded
}

func TestInputIsReadAsPeopleSaveIt(t *testing.T) {
	want := []line{{1, "a b"}, {3, ` "ü" $(x) `}}
	const plain, windows = "a b\n\n \"ü\" $(x) \n", "a b\r\n\r\n \"ü\" $(x) \r\n"
	for name, file := range map[string]string{
		"LF": plain, "CRLF": windows, "CR": strings.ReplaceAll(plain, "\n", "\r"),
		"no final newline": strings.TrimSuffix(plain, "\n"),
		"white space":      strings.Replace(plain, "\n\n", "\n \t\n", 1) + "\n\n",
		"mark":             "\ufeff" + windows,
		"joined files":     "\ufeffa b\n\n\ufeff \"ü\" $(x) \n",
		"UTF-16 LE":        inUTF16(unicode.LittleEndian, unicode.UseBOM, windows),
		"UTF-16 BE":        inUTF16(unicode.BigEndian, unicode.UseBOM, plain),
	} {
		// A pipe may split a line's end or a character.
		if got, err := readLines(iotest.OneByteReader(strings.NewReader(file)), false); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %v, %v, want %v", name, got, err, want)
		}
	}
}

func TestBadInputNamesItsLineAndRunsNothing(t *testing.T) {
	for file, want := range map[string]string{
		"a\n\nb\x00c\n":  "stdin: line 3 has a NUL byte",
		"a\r\nb\xfc\r\n": "line 2 has the byte 0xfc, which is not UTF-8",
		"\ufeffa\n\xfc":  "line 2 has the byte 0xfc",
		inUTF16(unicode.LittleEndian, unicode.IgnoreBOM, "a\n"): "UTF-16 with a byte-order mark",
		"a\n" + strings.Repeat("x", task.MaxArgBytes+1):         "line 2 is longer than",
		"a\n" + strings.Repeat("x", 1<<20):                      "line 2 is longer than",
		"\n\na\n" + strings.Repeat("\x01", 50_000):              "line 4 of the input: its arguments and variables are longer than",
		strings.Repeat("x\n", api.MaxBatchItems+1):              "line 1000001 is one too many",
	} {
		s := newService(t, 0)
		_, stderr, status := s.run(file, "run", "busybox:1", "echo")
		if mentions(t, stderr, want); status != 1 || len(s.keys) > 0 {
			t.Errorf("%s: status %d after %d submissions", want, status, len(s.keys))
		}
	}
}

func TestLineIsAppendedOrReplacesThePlaceholder(t *testing.T) {
	for _, c := range []struct {
		command, placeholder string
		common, args         []string
	}{
		{"wget -q", "{}", []string{"wget", "-q"}, []string{"a {}"}},
		{"", "{}", []string{}, []string{"a {}"}},
		{"cp -v {} x /{}/{}.bak", "{}", []string{"cp", "-v"}, []string{"a {}", "x", "/a {}/a {}.bak"}},
		{"{} -v", "{}", []string{}, []string{"a {}", "-v"}},
		{"jq {} @", "@", []string{"jq", "{}"}, []string{"a {}"}},
		{"jq {}", "", []string{"jq", "{}"}, []string{"a {}"}},
	} {
		s := newService(t, 1)
		s.run("a {}", append([]string{"run", "-d", "--placeholder", c.placeholder, "busybox:1"}, strings.Fields(c.command)...)...)
		common, all := s.head.Task.Command, s.submitted
		if !slices.Equal(common, c.common) || len(all) != 1 || !slices.Equal(all[0].Args, c.args) || (all[0].Name == "") != (len(c.args) == 1) {
			t.Errorf("%s: got %q and %v, want %q and %q", c.command, common, all, c.common, c.args)
		}
	}
}

// FuzzReadLines checks that every line can be an argument, and that pieces of any size give the same lines.
func FuzzReadLines(f *testing.F) {
	for _, seed := range []string{"a\r\n\nb", "\ufeffa\rb\r", "\xff\xfea\x00\n\x00", "\xfe\xff\x00a\xd8", "a\x00", "\xfc"} {
		f.Add([]byte(seed), false)
		f.Add([]byte(seed), true)
	}
	f.Fuzz(func(t *testing.T, file []byte, null bool) {
		lines, err := readLines(bytes.NewReader(file), null)
		if again, errAgain := readLines(iotest.OneByteReader(bytes.NewReader(file)), null); !slices.Equal(lines, again) || (err == nil) != (errAgain == nil) {
			t.Fatalf("at once: %v, %v; byte by byte: %v, %v", lines, err, again, errAgain)
		}
		if err != nil && !strings.HasPrefix(err.Error(), "line ") {
			t.Fatalf("the error names no line: %v", err)
		}
		last := 0
		for _, l := range lines {
			if l.number <= last || !utf8.ValidString(l.text) || strings.Contains(l.text, "\x00") || l.text == "" ||
				!null && (strings.ContainsAny(l.text, "\r\n") || strings.TrimSpace(l.text) == "") {
				t.Fatalf("after line %d comes line %d, %q", last, l.number, l.text)
			}
			last = l.number
		}
	})
}

func readLines(from io.Reader, null bool) (lines []line, err error) {
	if err := scanLines(from, null, func(l line) error { lines = append(lines, l); return nil }); err != nil {
		return nil, err
	}
	return lines, nil
}
