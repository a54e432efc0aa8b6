package batch

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ecs/test/cases"
)

func TestSharedPatterns(t *testing.T) {
	type example struct {
		Word, Want string
		Doubted    bool
	}
	const table = "id,price,HOME,first name\n7,{id},h,Ann\n"
	for _, c := range cases.Read[example](t, "patterns.json") {
		stdout, stderr, status := dryRun(table, "--json", "--table=-", "i", c.Word, "{id}")
		if c.Doubted != strings.Contains(stderr, "--as-is") || c.Doubted && status == 0 {
			t.Errorf("got %q with status %d, want %+v", stderr, status, c)
		}
		if c.Doubted {
			stdout, stderr, status = dryRun(table, "--as-is", "--json", "--table=-", "i", c.Word, "{id}")
		}
		var got preview
		if c.Want == "" {
			if status == 0 || !strings.Contains(stderr, "{id}, {price}, {HOME}, {first name}") {
				t.Errorf("%s: got %q with status %d, want an error that lists the columns", c.Word, stderr, status)
			}
		} else if json.Unmarshal([]byte(stdout), &got) != nil || got.Command[0] != c.Want || stderr != "" {
			t.Errorf("got %q and %q, want %+v", got.Command, stderr, c)
		}
	}
}

func TestSharedCommands(t *testing.T) {
	for _, c := range cases.Read[struct{ Command, Refusal string }](t, "commands.json") {
		for flag, place := range map[string]string{"--input=-": "{}", "--table=-": "{x}"} {
			_, stderr, status := dryRun("x\n1\n2\na;b\n", strings.Fields(flag+" i "+strings.ReplaceAll(c.Command, "{}", place))...)
			if !regexp.MustCompile(cmp.Or(c.Refusal, "^$")).MatchString(stderr) || (status == 0) != (c.Refusal == "") {
				t.Errorf("%+v with %s: got %q with status %d", c, flag, stderr, status)
			}
		}
	}
}

func TestSharedScripts(t *testing.T) {
	type example struct{ Command, Harmless, Refused []string }
	for _, c := range cases.Read[example](t, "scripts.json") {
		for _, value := range slices.Concat(c.Harmless, c.Refused) {
			_, stderr, status := dryRun(value+"\x00", append([]string{"-0", "i"}, c.Command...)...)
			refused := slices.Contains(c.Refused, value)
			if strings.Contains(stderr, "would interpret") != refused || (status != 0) != refused {
				t.Errorf("%q with %q: got %q with status %d", c.Command, value, stderr, status)
			}
		}
	}
}

func TestLinesThatLookLikeATableMentionTheFlag(t *testing.T) {
	type example struct {
		File, Word     string
		Refused, Warns bool
	}
	for _, c := range cases.Read[example](t, "lines.json") {
		_, stderr, status := dryRun(c.File, "i", "echo", c.Word)
		if strings.Contains(stderr, "--table") != (c.Refused || c.Warns) || (status != 0) != c.Refused {
			t.Errorf("%q: got %q with status %d", c.File, stderr, status)
		}
	}
}

func TestALikelyMistakeRunsOnlyIfTheUserInsists(t *testing.T) {
	inDirectoryWith(t, "a", "", "odd{}", "", "names.csv", "a,b\nc,d\n")
	for _, c := range [][3]string{
		{"id\n1\n", "--table=-|--file=a:/{Order #}|i|{id}", "only the plain name"},
		{"id\n1\n", "--table=-|--workdir=/{Order #}|i|{id}", "only the plain name"},
		{"id\n1\n", "--table=-|--label=a={idd}|i|{id}", "only the plain name"},
		{"id\n1\n", "--table=-|--secret-env=A={hunter2 #}|i|{id}", "name no column"},
		{"id\n1\n", "--table=-|--secret-env=A=hunter2{id:03d}|i|{id}", "name no column"},
		{"id,n\na,1\nTotal,1\n", "--table=-|i|{id}", "line 3 looks like a row of totals"},
		{"a\n", "--secret-env=A={}|i", "not secret"},
		{"a\n", "--env=URL={}|i|crawl", "write env URL={} before the command"},
		{"a\n", "--file=odd{}:/in|i", "because that name exists"},
		{"a\n", "--output=/out:run-{1}|i", "write {} for the line"},
		{"a\nb\n", "-0|i", "leave out --null"},
		{"", "--input=names.csv|i", "with --table"},
	} {
		s, args := newService(t, 1), strings.Split(c[1], "|")
		_, stderr, status := s.run(c[0], append([]string{"run"}, args...)...)
		if mentions(t, stderr, c[2], "--as-is"); status == 0 || len(s.keys) > 0 || strings.Contains(stderr, "hunter2") {
			t.Errorf("%s: got %q with status %d", c[1], stderr, status)
		}
		if _, stderr, status := dryRun(c[0], append([]string{"--as-is"}, args...)...); status != 0 || stderr != "" {
			t.Errorf("%s with --as-is: got %q with status %d", c[1], stderr, status)
		}
	}
}
