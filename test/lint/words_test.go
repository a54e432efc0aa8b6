package lint

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestTextsUseOrdinaryTerms keeps out words that once stood here for things that have an
// ordinary term, in code, comments, messages, help texts and documents.
func TestTextsUseOrdinaryTerms(t *testing.T) {
	instead := map[string]string{
		`wish|wishes|wished`: "prewarm request",
		`gift|gifts`:         "local image",
		`heir|heirs`:         "successor",
		`tenure`:             "term, or leadership",
		`rudder`:             "what it does",
		`lineage|lineages`:   "incarnation",
		`stand-in|stand-ins`: "fake",
		`hurry|hurried`:      "preempt",
		`door|doors`:         "endpoint",
		`strangers`:          "unauthenticated clients",
		`less than nothing`:  "must not be negative",
		`who sent no key`:    "requests without credentials",
		`is gone past|where that before it ended`:                                                               "what happens",
		"--(?:within long|rate second|quota many)":                                                              "DURATION, N",
		"`(?:long|often|many|second|seconds)` (?:an|a|it|to|of|the|may|does|running|tasks|requests|containers)": "the placeholder DURATION or N",
	}
	type rule struct {
		anywhere []*regexp.Regexp // these find candidates quickly, because each begins with fixed text
		pattern  *regexp.Regexp
		instead  string
	}
	var rules []rule
	for words, term := range instead {
		alternatives := []string{words}
		if !strings.ContainsAny(words[:1], "-`") {
			alternatives = strings.Split(words, "|")
			words = `\b(?:` + words + `)\b`
		}
		var anywhere []*regexp.Regexp
		for _, a := range alternatives {
			anywhere = append(anywhere, regexp.MustCompile(a))
		}
		rules = append(rules, rule{anywhere, regexp.MustCompile(`(?i)` + words), term})
	}
	// Names of the protocol, of stored labels and of released metrics stay.
	protocol := regexp.MustCompile(`(?:ecsv1|rpc)\.\w+|\b(?:Get|Set)?(?:Wish|Wishes|Parked)\b|"[a-z.-]*(?:parked|wish)[a-z.-]*"|"Lineage"`)
	texts := []string{".go", ".md", ".sh", ".yaml", ".html", ".service"}
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && path != "../.." && (strings.HasPrefix(d.Name(), ".") || slices.Contains([]string{"bin", "dist", "testdata"}, d.Name())) {
			return filepath.SkipDir
		}
		if !slices.Contains(texts, filepath.Ext(path)) || strings.HasSuffix(path, ".pb.go") || d.Name() == "words_test.go" {
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		lower := strings.ToLower(string(text))
		for _, r := range rules {
			if !slices.ContainsFunc(r.anywhere, func(a *regexp.Regexp) bool { return a.MatchString(lower) }) {
				continue
			}
			for i, line := range strings.Split(string(text), "\n") {
				if found := r.pattern.FindString(protocol.ReplaceAllString(line, "")); found != "" {
					t.Errorf("%s:%d: %q: write %s", path, i+1, found, r.instead)
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
