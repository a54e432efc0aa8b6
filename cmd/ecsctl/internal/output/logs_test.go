package output

import (
	"testing"
)

func TestEndOfText(t *testing.T) {
	for _, tc := range []struct {
		text string
		n    int
		want string
	}{
		{"", 0, ""}, {"", 2, ""}, {"\n", 0, ""}, {"\n", 1, "\n"}, {"a\nb\nc\n", 0, ""}, {"a\nb\nc\n", 1, "c\n"}, {"a\nb\nc\n", 2, "b\nc\n"},
		{"a\nb\nc\n", 3, "a\nb\nc\n"}, {"a\nb\nc\n", 9, "a\nb\nc\n"}, {"a\nb", 1, "b"}, {"a\nb", 0, ""}, {"a\n\n", 1, "\n"}, {"a\n\n", 2, "a\n\n"},
	} {
		whole, pieces := &lastLines{n: tc.n}, &lastLines{n: tc.n}
		whole.Write([]byte(tc.text))
		for i := range len(tc.text) {
			pieces.Write([]byte{tc.text[i]})
		}
		if got, _ := whole.text(); string(got) != tc.want || pieces.start() != whole.start() {
			t.Errorf("the last %d lines of %q: got %q, and in pieces the offset %d, want %q", tc.n, tc.text, got, pieces.start(), tc.want)
		}
	}
}
