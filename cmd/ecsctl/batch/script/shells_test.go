//go:build engine || full

package script

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"al.essio.dev/pkg/shellescape"

	"ecs/cmd/ecsctl/batch/pattern"
	"ecs/test/harness/scale"
)

// randomScript returns a script that prints <VALUE> and a line break, with {} at a random depth of quoting.
// It joins commands with &&, because bash 5.2 loses a semicolon that follows a here-document in $(...).
func randomScript(r *rand.Rand) string {
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	script := pick(
		`printf '<%s>\n' {}`, `printf '<%s>\n' {}>&1`, `printf '<%s>\n' '{}'`, `printf '<%s>\n' "{}"`, `printf '<%s>\n' "$E"{}''`,
		`printf '<%s>\n' "$E{}"`, `printf '<%s>\n' "${E:-{}}"`, `x={} && printf '<%s>\n' "$x"`, `x='{}' && eval "printf '<%s>\\n' $x"`,
		`echo \<{}\>`, "cat <<E\n<{}>\nE", "cat <<'E'\n<{}>\nE", "cat <<-E\n\t<{}>\n\tE",
	)
	for range r.IntN(3) {
		switch r.IntN(8) {
		case 0:
			script = "printf '%s\\n' \"$(" + script + "\n)\""
		case 1:
			script = "x=`" + strings.NewReplacer(`\`, `\\`, "`", "\\`").Replace(script) + "\n` && printf '%s\\n' \"$x\""
		case 2:
			script = pick("eval ", "sh -c ") + shellescape.Quote(script)
		case 3:
			script = pick("eval ", "sh -c ") + `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`").Replace(script) + `"`
		case 4:
			script = "printf '%s\\n' " + shellescape.Quote(script) + " | sh"
		case 5:
			script = "case a in a) " + script + "\n;; esac"
		default:
			script = pick("# it's {}\n", `: \' "'" '"' a#b $((1<<2)) && `, ": <<'F'\nit's\nF\n") + script
		}
	}
	return script
}

func TestAnAcceptedValueArrivesUnchangedInRealShells(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a"), nil, 0o644); err != nil { // for patterns to match
		t.Fatal(err)
	}
	parts := append(strings.Split("aaE1é \t\n'\"\\$`;&|()<>{},*?[]~#=:!%^-", ""), "http://a/", "\nE\n", "$E", "{a,a}")
	shells := [][]string{{"dash"}, {"bash"}, {"busybox", "sh"}}
	r := rand.New(rand.NewPCG(1, 0))
	for accepted := 0; accepted < scale.Of(300, 6000); {
		script, value := randomScript(r), ""
		for range 1 + r.IntN(3) {
			value += parts[r.IntN(len(parts))]
		}
		if inspect("sh", "-c", script).Check(pattern.Values{Line: value}, "{}") != nil {
			continue
		}
		accepted++
		shell := shells[accepted%len(shells)]
		cmd := exec.Command(shell[0], append(shell[1:], "-c", strings.ReplaceAll(script, "{}", value))...)
		cmd.Dir, cmd.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=/home"}
		if got, err := cmd.CombinedOutput(); string(got) != "<"+value+">\n" {
			t.Errorf("%s -c %q with %q: got %q, %v", shell, script, value, got, err)
		}
	}
}
