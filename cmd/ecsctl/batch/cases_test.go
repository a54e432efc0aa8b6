package batch

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"ecs/test/cases"
)

func TestSharedPatterns(t *testing.T) {
	type example struct {
		Word, Want string
		Warns      bool
	}
	for _, c := range cases.Read[example](t, "patterns.json") {
		stdout, stderr, status := dryRun("id,price,HOME,first name\n7,{id},h,Ann\n", "--json", "--table=-", "i", c.Word, "{id}")
		var got preview
		if c.Want == "" {
			if status == 0 || !strings.Contains(stderr, "{id}, {price}, {HOME}, {first name}") {
				t.Errorf("%s: got %q with status %d, want an error that lists the columns", c.Word, stderr, status)
			}
		} else if json.Unmarshal([]byte(stdout), &got) != nil || got.Command[0] != c.Want || strings.Contains(stderr, "stays as it is") != c.Warns {
			t.Errorf("got %q and %q, want %+v", got.Command, stderr, c)
		}
	}
}

func TestSharedCommands(t *testing.T) {
	for _, c := range cases.Read[struct{ Command, Warning string }](t, "commands.json") {
		for flag, place := range map[string]string{"--input=-": "{}", "--table=-": "{x}"} {
			_, stderr, status := dryRun("x\n1\n", strings.Fields(flag+" i "+strings.ReplaceAll(c.Command, "{}", place))...)
			if !regexp.MustCompile(c.Warning).MatchString(stderr) || status != 0 {
				t.Errorf("%+v with %s: got %q with status %d", c, flag, stderr, status)
			}
		}
	}
}

func TestLinesThatLookLikeATableMentionTheFlag(t *testing.T) {
	type example struct {
		File  string
		Table bool
	}
	for _, c := range cases.Read[example](t, "lines.json") {
		if _, stderr, status := dryRun(c.File, "i"); strings.Contains(stderr, "--table") != c.Table || status != 0 {
			t.Errorf("%q: got %q with status %d", c.File, stderr, status)
		}
	}
}

func TestBracesThatStayInAFlagGetAWarning(t *testing.T) {
	inDirectoryWith(t, "a", "")
	for _, flag := range []string{"--env=A={id:03d}", "--file=a:/{Order #}", "--workdir=/{Order #}", "--label=a={idd}", "--secret-env=A={hunter2 #}", "--secret-env=A=hunter2{id:03d}"} {
		if _, stderr, status := dryRun("id\n1\n", "--table=-", flag, "i", "{id}"); strings.Count(stderr, "warning") != 1 || strings.Contains(stderr, "hunter2") || status != 0 {
			t.Errorf("%s: got %q with status %d", flag, stderr, status)
		}
	}
}
