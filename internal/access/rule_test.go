package access

import (
	"strings"
	"testing"
)

func FuzzPersonKey(f *testing.F) {
	const rule = "0123456789abcdef"
	for _, seed := range []string{"ann@example.com", "repo:a/b:ref:refs/heads/main", "a~b+c %40", rule + "~a%40b", ""} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if id, person, ok := SplitPersonKey(text); ok && PersonKey(id, person) != text {
			t.Errorf("%q is a second spelling of a key", text)
		}
		key := PersonKey(rule, text)
		if text == "" || len(key) > MaxPersonKey {
			return
		}
		id, person, ok := SplitPersonKey(key)
		if !ok || id != rule || person != text || strings.ContainsAny(key, ":/ \n") {
			t.Errorf("got %q and %q from %q", id, person, key)
		}
		if !Covers(rule, key) || Covers(key, key+"x") || Covers(rule[:8], key) {
			t.Errorf("%q is covered by the wrong keys", key)
		}
	})
}
