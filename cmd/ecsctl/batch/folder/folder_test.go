package folder

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ecs/cmd/ecsctl/batch/pattern"
)

func TestPlacesOfAnItem(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("{guid}", 0o755); err != nil {
		t.Fatal(err)
	}
	for _, c := range [][3]string{
		{"r", "a", "r/000003/"},
		{"{guid}/r", "a", "{guid}/r/000003/"},
		{"r/{}", "./data/a.csv", "r/data/a.csv"},
		{"r/{}/", "/tmp/x/", "r/tmp/x/"},
		{"../r/{}.txt", "../../x/../y", "../r/y.txt"},
		{"r/{}", "https://example.com/../a?b", "r/https%3A%2F%2Fexample.com%2F..%2Fa%3Fb"},
		{"{}", "-", "./-"},
		{"r/n{ID}/x", "a", "r/n7/x"},
	} {
		got, err := NewSet(c[:1]).Places(3, pattern.Values{Line: c[1], Columns: []string{"id"}, Cells: []string{"7"}})
		if err != nil || got[0] != c[2] {
			t.Errorf("%s for %s: got %q, %v, want %s", c[0], c[1], got, err, c[2])
		}
	}
}

func TestNoItemReachesThePlaceOfAnother(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Symlink(t.TempDir(), "link"); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ locals, lines, want string }{
		{"r/{}", "a ./a", "item 0 has the same name"},
		{"r/{}", "a a/b", "inside the results of item 0"},
		{"r/{}", "a/b a", "item 0 would lie inside"},
		{"r/{} ./r/logs/{}", "a logs", "item 0 would lie inside"},
		{"r/{} r", "a 000000", "the same name"},
		{"r/{}", "..", "not possible"},
		{"r/..{}", "/", "not possible"},
		{"r/{}", strings.Repeat("x", 256), "too long"},
		{"{}", "link/x", "is a link"},
		{"{}/", "link", "is a link"},
		{"r/{id}", "a", "--table"},
	} {
		s, lines := NewSet(strings.Fields(c.locals)), strings.Fields(c.lines)
		for i, line := range lines {
			_, err := s.Places(i, pattern.Values{Line: line})
			if last := i == len(lines)-1; last != (err != nil) || last && !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s for %s: got %v, want %q for the last of %s", c.locals, line, err, c.want, c.lines)
			}
		}
	}
}

// FuzzPlaces checks that two items stay inside the folder, and apart.
func FuzzPlaces(f *testing.F) {
	f.Add("{}", "../a", "a/b")
	f.Add(".{}./{}", "/", "x://..")
	f.Fuzz(func(t *testing.T, below, first, second string) {
		if before, _, _ := strings.Cut(below, "/"); len(pattern.Names(before)) == 0 {
			return // the user has named another folder
		}
		s, earlier := NewSet([]string{"r/" + below}), "/"
		for i, line := range []string{first, second} {
			if places, err := s.Places(i, pattern.Values{Line: line}); err == nil {
				place := filepath.Clean(places[0]) + "/"
				if place == "r/" || !strings.HasPrefix(place, "r/") || strings.HasPrefix(place, earlier) || strings.HasPrefix(earlier, place) {
					t.Fatalf("got %q after %q", place, earlier)
				}
				earlier = place
			}
		}
	})
}
