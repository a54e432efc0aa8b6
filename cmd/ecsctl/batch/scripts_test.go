package batch

import (
	"strings"
	"testing"
)

func TestTheLastLineOfALongInputDoesNotRunAsCode(t *testing.T) {
	input := strings.Repeat("a\n", 5000) + "?id=1&page=2\n"
	for _, command := range []string{
		"i|sh|-c|echo {}", "--dry-run|i|sh|-c|echo {}", "--as-is|--entrypoint|sh|i|-c|echo {}", "--name=n|--schedule=0 3 * * *|i|sh|-c|echo {}",
	} {
		s := newService(t, 1)
		stdout, stderr, status := s.run(input, strings.Split("run|"+command, "|")...)
		if mentions(t, stderr, "line 5001", "?id=1&page=2", `sh -c '... "$1"' sh {}`); status != 2 || stdout != "" || len(s.keys) > 0 {
			t.Errorf("%s: got status %d after %d submissions", command, status, len(s.keys))
		}
	}
}

func TestALineThatTheScriptWouldNotGetIsRefused(t *testing.T) {
	for command, want := range map[string]string{
		`echo "$1"|{}`:                "refusal",
		`echo "$1"`:                   "refusal",
		`for x; do echo $x; done`:     "refusal",
		`f() { echo $1; }; f "${1}"`:  "refusal",
		`echo $(($1 + 1))`:            "refusal",
		`hostname`:                    "warning",
		`ls / >x; awk '{print $1}' x`: "warning",
		`f() { echo $1; }; f a`:       "warning",
		`set -- a; echo $1`:           "warning",
		`echo "$1"|sh|{}`:             "",
		`echo ${#}|sh`:                "",
		`echo "$0"`:                   "",
	} {
		_, stderr, status := dryRun("a\n", strings.Split("i|sh|-c|"+command, "|")...)
		if strings.Contains(stderr, `"$1"' sh {}`) != (want != "") || (status != 0) != (want == "refusal") {
			t.Errorf("%s: got %q with status %d, want %q", command, stderr, status, want)
		}
	}
}
