// Package scripts tests the shell scripts that run the other tests.
package scripts

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// run is test/scripts/run with one phase, whose tests are $TESTS. The fault of the engine cannot be
// caused on purpose, so a fake plays an engine with one network: the file $own/network has the
// number of its containers, and the engine refuses to remove it while $own/refuses exists.
const run = `set -euo pipefail
. test/scripts/setup/lib.sh
. test/scripts/leftovers.sh
. test/scripts/watchdog.sh
others_at_work() { false; }
other_clusters() { echo none; }
processes() { :; }
rules() { :; }
parent_cgroups() { :; }
cgroup_mounts() { :; }
watch_engine() { :; }
docker() {
	case "$1 $2" in
	'network ls') if [ -e "$own/network" ]; then echo network e480 dev-01234567; fi ;;
	'network inspect') cat "$own/network" ;;
	'network rm')
		if [ ! -e "$own/refuses" ]; then rm "$own/network" && return; fi
		echo 'error while removing network: network ecs-1 id e480 has active endpoints' >&2
		return 1 ;;
	esac
}
leave() { echo "$1" >"$own/network"; }
refuse() { touch "$own/refuses"; docker network rm e480; }
fail() { echo "FAILED: $*"; false; }
tests() { echo 'the tests run'; eval "$TESTS"; }

failed=0
mkdir -p "$own/t"
remember_machine
guarded tests || failed=1
leave_nothing
exit $failed`

func TestOnlyTheEnginesRefusalToRemoveAnEmptyNetworkIsForgiven(t *testing.T) {
	for _, script := range []string{"setup/lib.sh", "leftovers.sh", "watchdog.sh"} {
		if _, err := os.Stat(script); err != nil { // so that a change of it ends the cached result
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		tests  string
		runs   int
		passes bool
	}{
		"no fault":                  {"true", 1, true},
		"an ordinary failure":       {"false", 1, false},
		"a forgotten network":       {"leave 0", 1, false},
		"one refusal":               {`[ -e "$own/network" ] || { leave 0; refuse; }`, 2, true},
		"an unnoticed refusal":      {"leave 0; refuse || true", 1, true},
		"a refusal in every run":    {"leave 0; refuse", 2, false},
		"a network that is in use":  {`[ -e "$own/network" ] || { leave 1; refuse; }`, 1, false},
		"a refusal in a subtest":    {`[ -e "$own/network" ] || { leave 0; fail p TestA/x; refuse; fail p TestA; fail p; }`, 2, true},
		"another failure beside it": {`leave 0; fail p TestA; refuse; fail p TestB`, 1, false},
	} {
		cmd := exec.CommandContext(t.Context(), "bash", "-c", run)
		cmd.Dir, cmd.Env = "../..", append(os.Environ(), "own="+t.TempDir()+"/own", "TESTS="+c.tests)
		out, err := cmd.CombinedOutput()
		if runs := strings.Count(string(out), "the tests run\n"); runs != c.runs || (err == nil) != c.passes {
			t.Errorf("%s: got %v after %d runs, want %d runs and success = %t:\n%s", name, err, runs, c.runs, c.passes, out)
		}
	}
}
