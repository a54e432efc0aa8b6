package version

import (
	"os"
	"regexp"
	"runtime/debug"
	"strings"
	"testing"
)

func TestVersionWithoutTheLinker(t *testing.T) {
	const placeholder, archive = "$Format:%ct %H$\n", "1798761600 fedcba9876543210\n"
	clone := func(modified string) []debug.BuildSetting {
		return []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789abcdef"},
			{Key: "vcs.time", Value: "2027-01-02T03:04:05Z"}, {Key: "vcs.modified", Value: modified}}
	}
	for _, c := range []struct {
		number, archived string
		recorded         []debug.BuildSetting
		want             string
	}{
		{"1.4.0~dev", placeholder, nil, "1.4.0~dev"},
		{"1.4.0~dev", placeholder, clone("false"), "1.4.0~dev20270102030405+g01234567"},
		{"1.4.0~dev", placeholder, clone("true"), "1.4.0~dev20270102030405+g01234567.dirty"},
		{"1.4.0~dev", archive, clone("true"), "1.4.0~dev20270101000000+gfedcba98"},
		{"1.4.0", archive, nil, "1.4.0"},
		{"1.4.0", placeholder, clone("false"), "1.4.0"},
		{"1.4.0", placeholder, clone("true"), "1.4.0+20270102030405+g01234567.dirty"},
	} {
		if got := sourceOf(c.archived, c.recorded).version(c.number); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

func TestChangelogBeginsWithTheNumber(t *testing.T) {
	if !regexp.MustCompile(`^\d+\.\d+\.\d+(~dev)?\n$`).MatchString(number) {
		t.Fatalf("the file number has %q, want a line such as 1.2.3 or 1.2.3~dev", number)
	}
	text, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	want := "## " + strings.Replace(number, "~dev", " (not released yet)", 1)
	if got := regexp.MustCompile(`(?m)^## .*\n`).Find(text); string(got) != want {
		t.Errorf("the first section of CHANGELOG.md is %q, want %q", got, want)
	}
}
