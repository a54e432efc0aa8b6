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
		if got := string(endOf([]byte(tc.text), tc.n)); got != tc.want {
			t.Errorf("the last %d lines of %q: got %q, want %q", tc.n, tc.text, got, tc.want)
		}
	}
}
