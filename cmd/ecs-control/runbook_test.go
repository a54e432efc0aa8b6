package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestRunbookListsTheCommonSettings(t *testing.T) {
	const page, heading = "ops/runbooks/keys-and-certificates.md", "Settings that all control nodes share"
	text, err := os.ReadFile("../../" + page)
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "# "+heading+"\n")
	table := regexp.MustCompile(`(?m)(^\|.*\n)+`).FindString(section)
	var got []string
	for _, name := range regexp.MustCompile("`(\\w+)`").FindAllStringSubmatch(table, -1) {
		got = append(got, strings.ReplaceAll(name[1], "_", "-"))
	}
	slices.Sort(got)
	if want := slices.Sorted(slices.Values(commonSettings)); !slices.Equal(got, want) {
		t.Errorf("%s, table in %q:\ngot  %v\nwant %v", page, heading, got, want)
	}
}
