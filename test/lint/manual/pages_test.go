package manual

import (
	"fmt"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"ecs/test/harness/runbook"
)

var (
	link       = regexp.MustCompile(`\]\(([^)#:\[]*)(?:#([^)]*))?\)`) // a target with a bracket is a quoted regular expression
	sourcePath = regexp.MustCompile("`((?:agent|cmd|control|docs|internal|ops|proto|test)/[A-Za-z0-9_./-]*[A-Za-z0-9_-])/?`")
	// pagePath is how code or prose names a page, possibly with a heading before it or an anchor after it.
	pagePath = regexp.MustCompile(`(?:"([^"\\]+)\\?" in (?:the runbooks \()?)?((?:docs|ops/runbooks)/[\w/-]+\.md)(?:#([\w-]+))?`)
	// runbookSection is how a message names a heading of any runbook.
	runbookSection = regexp.MustCompile(`\(runbook: ([A-Z][^)]+)\)|"([^"\\]+)\\?" in the runbooks`)
)

// missingPages returns a sentence for each page, heading or path that a file names although it does not exist.
func missingPages(files repository, name, content string) (mistakes []string) {
	check := func(target, anchor string) {
		if _, err := os.Stat(path.Join("../../..", target)); err != nil {
			mistakes = append(mistakes, "there is no file "+target)
		} else if anchor != "" && !hasHeading(files[target], anchor) {
			mistakes = append(mistakes, fmt.Sprintf("%s has no heading #%s", target, anchor))
		}
	}
	if strings.Contains(content, ".md") { // the pattern is slow
		for _, m := range pagePath.FindAllStringSubmatch(content, -1) {
			check(m[2], runbook.Anchor(m[1])+m[3])
		}
	}
	if !isPage(name) {
		return append(mistakes, missingRunbookSections(files, content)...)
	}
	for _, m := range sourcePath.FindAllStringSubmatch(content, -1) {
		check(m[1], "")
	}
	for _, m := range link.FindAllStringSubmatch(content, -1) {
		if m[1] == "" {
			check(name, m[2])
		} else {
			check(path.Join(path.Dir(name), m[1]), m[2])
		}
	}
	return mistakes
}

func missingRunbookSections(files repository, content string) (mistakes []string) {
	if !strings.Contains(content, "runbook") {
		return nil
	}
	var runbooks strings.Builder
	for name, page := range files {
		if path.Dir(name) == "ops/runbooks" {
			runbooks.WriteString(page)
		}
	}
	for _, m := range runbookSection.FindAllStringSubmatch(content, -1) {
		if heading := m[1] + m[2]; !hasHeading(runbooks.String(), runbook.Anchor(heading)) {
			mistakes = append(mistakes, fmt.Sprintf("no runbook has the heading %q", heading))
		}
	}
	return mistakes
}

func hasHeading(page, anchor string) bool {
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "#") && runbook.Anchor(strings.TrimLeft(line, "#")) == anchor {
			return true
		}
	}
	return false
}

func TestTheIndexListsEveryPage(t *testing.T) {
	files := readRepository(t)
	listed := map[string]bool{"docs/README.md": true}
	for _, m := range link.FindAllStringSubmatch(files["docs/README.md"], -1) {
		listed[path.Join("docs", m[1])] = true
	}
	for name := range files {
		if isPage(name) && (strings.HasPrefix(name, "docs/") || strings.HasPrefix(name, "ops/runbooks/")) && !listed[name] {
			t.Errorf("docs/README.md has no link to %s", name)
		}
	}
}

// TestTheManualStaysShort counts words as wc -w does, in all Markdown files that are not generated. The
// changelog does not count, because it grows with every release.
func TestTheManualStaysShort(t *testing.T) {
	const most, mostInReadme = 75_000, 900
	files, words := readRepository(t), 0
	for name, content := range files {
		if isPage(name) && !isGenerated(content) && name != "CHANGELOG.md" {
			words += len(strings.Fields(content))
		}
	}
	t.Logf("the manual has %d words", words)
	if words > most {
		t.Errorf("want at most %d words: state each fact once, and leave out what messages and the help already say", most)
	}
	if got := len(strings.Fields(files["README.md"])); got > mostInReadme {
		t.Errorf("README.md has %d words, want at most %d", got, mostInReadme)
	}
}
