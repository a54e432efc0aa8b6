package cli

import (
	"slices"
	"strings"
	"testing"
)

func FuzzAListOfHostsCanBeGivenAgain(f *testing.F) {
	for _, seed := range []string{"", "A.test., b.test:22\n*.c.test", "*,!192.0.2.0/24", "https://a.test/?a=b"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		first, _ := AllowedHosts([]string{value}, "")
		if again, err := AllowedHosts([]string{strings.Join(first, ", ")}, ""); err != nil || !slices.Equal(again, first) {
			t.Errorf("got %q, %v; want %q", again, err, first)
		}
	})
}
