package crontab

import (
	"strings"
	"testing"
)

// scripts says for each script what the refusal advises, or "" if no format with a backslash reaches a program.
var scripts = map[string]string{
	`date "+\%F"`:                   `+%F`,
	`date '+\%Y-\%m' >log`:          `+%Y-%m`,
	`echo "$(date "+\%-d")"`:        `+%-d`,
	`echo "$(date) \%s"`:            `%s`,
	`curl -w "\%{http_code}" url`:   `%{http_code}`,
	"python <<'E'\nprint('\\%Y')":   `%Y`,
	"# it's late\ndate '+\\%F'":     `+%F`,
	`date +\%F`:                     "",
	`echo "it's" $((1+2)) +\%F`:     "",
	`tar cf "log-$(date +\%F).tar"`: "",
	"echo \"`date +\\%F`\"":         "",
	"# it's late\ndate +\\%F":       "",
	`cat <<<a; date +\%F`:           "",
	`echo "\\%F"`:                   "",
	`psql -c "... LIKE '100\%'"`:    "",
	`date "+%F"`:                    "",

	"cat <<E\nit's\nE\ndate +\\%F":               "",
	"cat <<-'E' >a\n\tx\n\tE\ndate +\\%F":        "",
	"cat <<A << \\B # both\nB\nA\nB\ndate +\\%F": "",
	"cat <<E >log-$(date +\\%F) \\\n+\\%F\nx\nE": "",
	"cat <<E\n$(date +\\%F)\nE":                  "",
	"bash -e <<'E'\ndate +\\%F\nE":               "",
	"echo $((1<<2))\ndate +\\%F":                 "",
	"cat <<E\nEE\n E\n+\\%F\nE":                  `+%F`,
	"cat <<A <<B\nA\n+\\%F\nB":                   `+%F`,
	"cat <<E\nit's\nE\ndate '+\\%F'":             `+%F`,

	`sh -c "date +\%F"`:                  "",
	`cd /; /bin/bash -e -c 'date +\%F'`:  "",
	`sh -c "echo \"it's\" $(date +\%F)"`: "",
	`sh -c "date \"+\%F\""`:              `+%F`,
	`sh -c 'date "+\%F"'`:                `+%F`,
	`sh -c "echo $(date "+\%F")"`:        `+%F`,
	`sh -c 'date "$1"' sh '+\%F'`:        `+%F`,
	`ssh -c "date +\%F"`:                 `+%F`,
}

func TestACrontabsBackslashIsRefusedIfItWouldStay(t *testing.T) {
	check := func(command, env []string, want string) {
		t.Helper()
		err := CheckPercents(command, env)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), "write "+want+" ") {
			t.Errorf("%q, %q: got %v, want %q", command, env, err, want)
		}
	}
	for script, want := range scripts {
		check([]string{"timeout", "5", "/bin/bash", "-ec", script}, nil, want)
	}
	check([]string{"date", `+\%F`}, nil, "+%F")
	check([]string{"python", "-c", `strftime(\%F)`}, nil, "strftime(%F)")
	check([]string{"sh", "-c", `date "$1"`, "sh", `+\%F`}, nil, "+%F")
	check([]string{"sh", "-c"}, []string{`FORMAT=+\%F`}, "FORMAT=+%F")
}

func FuzzCheckPercents(f *testing.F) {
	for script := range scripts {
		f.Add(script)
	}
	f.Fuzz(func(t *testing.T, script string) {
		err := CheckPercents([]string{"sh", "-c", script}, nil)
		if err != nil && !strings.Contains(script, `\%`) {
			t.Errorf("got %v", err)
		}
	})
}
