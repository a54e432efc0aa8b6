package lint

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode"
)

// TestDocumentsNameFilesThatExist finds paths of this repository in the documents.
func TestDocumentsNameFilesThatExist(t *testing.T) {
	inRepository := regexp.MustCompile("`((?:agent|cmd|control|docs|internal|ops|proto|test)/[A-Za-z0-9_./-]*[A-Za-z0-9_-])/?`")
	link := regexp.MustCompile(`\]\(([^)#:]*)(?:#([^)]*))?\)`)
	seen := 0
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && path != "../.." && (strings.HasPrefix(d.Name(), ".") || d.Name() == "bin") {
			return filepath.SkipDir
		}
		if filepath.Ext(path) != ".md" {
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		check := func(name, target string) {
			seen++
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s names %s: %v", path, name, err)
			}
		}
		for _, m := range inRepository.FindAllStringSubmatch(string(text), -1) {
			check(m[1], filepath.Join("../..", m[1]))
		}
		for _, m := range link.FindAllStringSubmatch(string(text), -1) {
			target := filepath.Join(filepath.Dir(path), m[1])
			if m[1] == "" {
				target = path
			}
			check(m[1], target)
			if m[2] != "" && !hasHeading(t, target, m[2]) {
				t.Errorf("%s links to %s#%s, which has no such heading", path, m[1], m[2])
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if seen < 20 {
		t.Errorf("only %d paths were found: is the pattern right?", seen)
	}
}

// hasHeading reports whether a page has a heading with this anchor.
func hasHeading(t *testing.T, page, anchor string) bool {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Error(err)
	}
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "#") && anchorOf(strings.TrimLeft(line, "#")) == anchor {
			return true
		}
	}
	return false
}

// anchorOf returns what GitHub makes of a heading: lower-case letters, digits, hyphens and
// underscores, with a hyphen for each space.
func anchorOf(heading string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-', r == '_', unicode.IsLetter(r), unicode.IsDigit(r):
			return unicode.ToLower(r)
		}
		return -1
	}, strings.TrimSpace(heading))
}
